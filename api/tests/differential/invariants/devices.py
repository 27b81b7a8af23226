"""No device is overcommitted: not a whole one, not the capacity of a shared one, and not a counter of its pool."""

import collections
import re
from collections.abc import Iterator
from decimal import Decimal

from cluster import Json
from record import State, Transition

SUFFIXES: dict[str, Decimal | int] = {"m": Decimal("0.001"), "": 1, "k": 10**3, "M": 10**6, "G": 10**9, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30}


def check(state: State, change: Transition) -> Iterator[str]:
    if change.after["kind"] != "ResourceClaim":
        return

    pools: dict[str, list[Json]] = collections.defaultdict(list)
    for (kind, _), asked in state.asked.items():
        if kind == "ResourceSlice":
            pools[asked.spec["pool"]["name"]].append(asked.spec)

    allocations = [claim.get("status", {}).get("allocation", {}) for claim in state.all("ResourceClaim")]
    results = [result for it in allocations for result in it.get("devices", {}).get("results", []) if not result.get("adminAccess")]
    for pool, slices in pools.items():
        yield from check_pool(slices, [result for result in results if result["pool"] == pool])


def check_pool(slices: list[Json], results: list[Json]) -> Iterator[str]:
    sets = [it for spec in slices for it in spec.get("sharedCounters", [])]
    left = {(it["name"], name): quantity(counter["value"]) for it in sets for name, counter in it["counters"].items()}
    for device in (it for spec in slices for it in spec.get("devices", [])):
        shares = [result for result in results if result["device"] == device["name"]]
        if not shares:
            continue

        yield from check_shares(device, shares)
        for consumed in device.get("consumesCounters", []):
            for name, counter in consumed["counters"].items():
                left[consumed["counterSet"], name] -= quantity(counter["value"])

    yield from (f"the counter {owner}/{name} is overcommitted" for (owner, name), rest in left.items() if rest < 0)


def check_shares(device: Json, shares: list[Json]) -> Iterator[str]:
    if not device.get("allowMultipleAllocations"):
        if len(shares) > 1:
            yield f"the device {device['name']} is given out twice"
        return

    if len({share.get("shareID") for share in shares} - {None}) < len(shares):
        yield f"the shares of the device {device['name']} have no ids of their own"
    for name, capacity in device.get("capacity", {}).items():
        whole = capacity["value"]
        if sum(quantity(share.get("consumedCapacity", {}).get(name, whole)) for share in shares) > quantity(whole):
            yield f"the capacity {name} of the device {device['name']} is overcommitted"


def quantity(text: str) -> Decimal:
    number = re.sub(r"[a-zA-Z]+$", "", text)
    return Decimal(number) * Decimal(SUFFIXES[text.removeprefix(number)])
