"""Checks a record for linearizability, in O(n log n).

The servers' order of events is only a claim. Each event needs a request that explains it, and the order must explain each response at some
moment between the request's start and its end.
"""

import bisect
import collections
import enum
import itertools
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field

from .objects import Collection, Version, collection_of
from .record import (
    SELECTORS,
    Delete,
    Event,
    Get,
    List,
    Notification,
    Put,
    Record,
    Request,
    Watch,
    Write,
)


class Anomaly(enum.Enum):
    ORDERS_DIFFER = "the servers have different events"
    UNEXPLAINED_EVENT = "an event has no valid request"
    LOST_WRITE = "an acknowledged write has no event"
    REORDERED_WRITE = "a write precedes what was seen before it began"
    FALSE_CONFLICT = "a write was refused although its precondition held"
    FALSE_NOT_FOUND = "a write did not find a register that existed"
    WRONG_GET = "a get returned what the register did not hold meanwhile"
    WRONG_LIST = "a list differs from the state at its revision"
    STALE_LIST = "a list is older than what was seen before it began"
    FUTURE_LIST = "a list has a write that began after it ended"
    WRONG_WATCH = "a watch missed, repeated or invented an event"
    WATCH_WENT_BACK = "a watch sent an event or a bookmark with an earlier revision"
    MISSING_COLLECTION = "a list did not find its resource"


@dataclass
class Verdict:
    # Each anomaly, with descriptions of its occurrences.
    anomalies: dict[Anomaly, list[str]] = field(default_factory=dict)
    allowed_stale_lists: int = 0

    def add(self, anomaly: Anomaly, evidence: object) -> None:
        self.anomalies.setdefault(anomaly, []).append(str(evidence))


class Register:
    """One register's states by revision. None means that it does not exist."""

    def __init__(self) -> None:
        self.revisions = [0]
        self.states: list[Event | None] = [None]

    def apply(self, event: Event) -> None:
        self.revisions.append(event.version.revision)
        self.states.append(None if event.type == "DELETED" else event)

    def at(self, revision: int) -> Event | None:
        return self.states[bisect.bisect_right(self.revisions, revision) - 1]

    def during(self, window: range) -> list[Version | None]:
        first = bisect.bisect_right(self.revisions, window.start) - 1
        end = bisect.bisect_left(self.revisions, window.stop)
        return [state.version if state else None for state in self.states[first:end]]


class Timeline:
    """Translates a request's interval of time into the revisions at which it can have taken effect."""

    def __init__(self, requests: list[Request], applied: dict[Request, int]) -> None:
        proofs = [it for it in requests if it.has_succeeded and not (isinstance(it, List) and it.may_be_stale)]
        proofs.sort(key=lambda it: it.end)
        self.ends = [it.end for it in proofs]
        self.floors = list(itertools.accumulate((it.revision or applied.get(it, 0) for it in proofs), max, initial=0))
        writes = sorted(applied, key=lambda it: it.start)
        self.starts = [it.start for it in writes]
        self.ceilings = list(itertools.accumulate((applied[it] for it in reversed(writes)), min, initial=sys.maxsize))
        self.ceilings.reverse()

    def window(self, request: Request) -> range:
        """From the last revision that any client saw before its start, to before the first write that began after its end."""
        floor = self.floors[bisect.bisect_left(self.ends, request.start)]
        ceiling = self.ceilings[bisect.bisect_right(self.starts, request.end)]
        return range(floor, ceiling)


class Checker:
    def __init__(self, requests: list[Request], order: list[Event]) -> None:
        self.verdict = Verdict()
        self.order = order
        self.registers: dict[Collection, dict[str, Register]] = collections.defaultdict(dict)
        # The revision of each write that has an event.
        self.applied: dict[Request, int] = {}
        self.explain_events(requests)
        self.timeline = Timeline(requests, self.applied)

    def register(self, key: str) -> Register:
        return self.registers[collection_of(key)].setdefault(key, Register())

    def explain_events(self, requests: list[Request]) -> None:
        candidates: dict[tuple[str, int | None], list[Write]] = collections.defaultdict(list)
        for request in requests:
            if isinstance(request, Write) and request.may_apply:
                candidates[request.key, request.expects].append(request)
        last_revision = 0
        for event in self.order:
            register = self.register(event.version.key)
            before = register.states[-1]
            writes = candidates[event.version.key, before.version.revision if before else None]
            causes = [write for write in writes if write not in self.applied and explains(write, event)]
            if causes:
                # Deletions look alike. If none was acknowledged, the earliest claims the least about time.
                cause = min(causes, key=lambda it: (not it.has_succeeded, it.start))
                self.applied[cause] = event.version.revision
            if not causes or event.version.revision <= last_revision:
                self.verdict.add(Anomaly.UNEXPLAINED_EVENT, event)
            last_revision = event.version.revision
            register.apply(event)

    def check_write(self, write: Write) -> Iterator[Anomaly]:
        window = self.timeline.window(write)
        applied = self.applied.get(write)
        if write.has_succeeded and (applied is None or write.revision not in (None, applied)):
            yield Anomaly.LOST_WRITE
        if applied is not None and applied <= window.start:
            yield Anomaly.REORDERED_WRITE
        possible = [version.revision if version else None for version in self.register(write.key).during(window)]
        if write.code == 409 and all(revision == write.expects for revision in possible):
            yield Anomaly.FALSE_CONFLICT
        if write.code == 404 and None not in possible:
            yield Anomaly.FALSE_NOT_FOUND

    def check_get(self, get: Get) -> Iterator[Anomaly]:
        if get.code in (200, 404) and get.found not in self.register(get.key).during(self.timeline.window(get)):
            yield Anomaly.WRONG_GET

    def check_list(self, request: List) -> Iterator[Anomaly]:
        if request.code == 404:
            yield Anomaly.MISSING_COLLECTION
        if not request.has_succeeded or request.revision is None:
            return

        states = (register.at(request.revision) for register in self.registers[request.collection].values())
        if request.found != sorted(state.version for state in states if state and SELECTORS[request.selector](state.labels)):
            yield Anomaly.WRONG_LIST
        window = self.timeline.window(request)
        if request.revision >= window.stop:
            yield Anomaly.FUTURE_LIST
        if request.revision < window.start:
            if request.may_be_stale:
                self.verdict.allowed_stale_lists += 1
            else:
                yield Anomaly.STALE_LIST

    def check_request(self, request: Request) -> None:
        match request:
            case Write():
                anomalies = self.check_write(request)
            case Get():
                anomalies = self.check_get(request)
            case List():
                anomalies = self.check_list(request)
            case _:
                raise TypeError(request)
        for anomaly in anomalies:
            self.verdict.add(anomaly, request)

    def check_watch(self, watch: Watch) -> None:
        name = f"{watch.collection.kind} {watch.selector}"
        for earlier, later in itertools.pairwise(watch.positions):
            if later < earlier:
                self.verdict.add(Anomaly.WATCH_WENT_BACK, f"{name}: {later} after {earlier}")

        order = [event for event in self.order if collection_of(event.version.key) == watch.collection]
        for seen, expected in itertools.zip_longest(watch.seen, notifications(order, watch.selector)):
            if seen != expected:
                self.verdict.add(Anomaly.WRONG_WATCH, f"{name}: {seen} in place of {expected}")
                return


def explains(write: Write, event: Event) -> bool:
    if event.type == "DELETED":
        return isinstance(write, Delete)
    return isinstance(write, Put) and write.value == event.version.value and write.labels == event.labels


def notifications(order: list[Event], selector: str) -> Iterator[Notification]:
    """To a watch, an object that begins or ceases to match its selector is added or deleted."""
    matching: set[str] = set()
    for event in order:
        key = event.version.key
        if event.type != "DELETED" and SELECTORS[selector](event.labels):
            yield Notification("MODIFIED" if key in matching else "ADDED", key, event.version.revision)
            matching.add(key)
        elif key in matching:
            yield Notification("DELETED", key, event.version.revision)
            matching.remove(key)


def check(record: Record) -> Verdict:
    first = min(record.orders)
    checker = Checker(record.requests, record.orders[first])
    for server, order in record.orders.items():
        if order != checker.order:
            checker.verdict.add(Anomaly.ORDERS_DIFFER, f"{first} and {server}")
    for request in record.requests:
        checker.check_request(request)
    for watch in record.watches:
        checker.check_watch(watch)
    return checker.verdict
