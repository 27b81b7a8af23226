"""No controller creates a pod beyond the number that the case asked for. A pod that it has released by itself still counts."""

from collections.abc import Iterator

from cluster import Json
from record import State, Transition, is_active, name, owners, uid

from invariants.limits import amount, ordinal, pinned_node, wanted_ordinals


def check(state: State, change: Transition) -> Iterator[str]:
    pod = change.after
    owner = state.controller(pod) if change.creates("Pod") else None
    if owner is None:
        return

    pods = [it for it in state.all("Pod") if is_active(it) and counts_for(state, it, owner)]
    if not is_within_limit(state.spec(owner), owner["kind"], pod, pods):
        yield f"{owner['kind']} {name(owner)} created more pods than its spec allows"

    workload = state.workload(pod)
    if workload["kind"] == "Deployment" and sum(state.sizes()) > most_replicas(state, workload):
        yield f"Deployment {name(workload)} created more pods than its strategy allows"


def counts_for(state: State, pod: Json, owner: Json) -> bool:
    references = owners(pod) + state.first_owners[uid(pod)]
    return uid(pod) not in state.record.relabelled and any(it["uid"] == uid(owner) for it in references)


def is_within_limit(spec: Json, kind: str, new: Json, pods: list[Json]) -> bool:
    if kind == "StatefulSet":
        return ordinal(new) in wanted_ordinals(spec)
    if kind == "DaemonSet":
        surges = spec["updateStrategy"].get("rollingUpdate", {}).get("maxSurge", 0) != 0
        return sum(pinned_node(it) == pinned_node(new) for it in pods) <= (2 if surges else 1)
    return bool(len(pods) <= spec["parallelism" if kind == "Job" else "replicas"])


def most_replicas(state: State, deployment: Json) -> int:
    """A smaller `maxSurge` does not shrink a rollout that is under way."""
    asked = state.asked["Deployment", name(deployment)]
    replicas: int = asked.spec["replicas"]
    surge = amount(asked.spec["strategy"].get("rollingUpdate", {}).get("maxSurge", 0), replicas, round_up=True)
    return max(replicas + surge, sum(asked.sizes))
