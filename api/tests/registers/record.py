"""What the clients and the watches have seen. Each write gives its register a value that no other write has."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from lab.https import NO_RESPONSE

from .objects import Collection, Labels, Version

EVERYTHING = ""
SELECTORS: dict[str, Callable[[Labels], bool]] = {
    EVERYTHING: lambda labels: True,
    "reg": lambda labels: "reg" in labels,
    "tier=a": lambda labels: labels.get("tier") == "a",
    "tier in (a,b),zone": lambda labels: labels.get("tier") in ("a", "b") and "zone" in labels,
    "zone=": lambda labels: labels.get("zone") == "",
    "reg,tier notin (a),!zone": lambda labels: labels.get("tier") != "a" and "zone" not in labels,
}
LABEL_SELECTORS = [selector for selector in SELECTORS if selector != EVERYTHING]


class Event(NamedTuple):
    """A watch event. A deletion has its own revision, with the last value and labels."""

    type: str
    version: Version
    labels: Labels


@dataclass(slots=True, kw_only=True, eq=False)
class Request:
    """`start` and `end` are seconds on one monotonic clock."""

    server: str
    start: float
    end: float = 0
    code: int = NO_RESPONSE
    # The revision in the response, if it has one.
    revision: int | None = None

    @property
    def has_succeeded(self) -> bool:
        return self.code in (200, 201)

    @property
    def is_answered(self) -> bool:
        return self.code in (200, 201, 404, 409)


@dataclass(slots=True, kw_only=True, eq=False)
class Write(Request):
    key: str
    # The revision that the register must have, or None if it must not exist.
    expects: int | None

    @property
    def may_apply(self) -> bool:
        """A write that timed out or got a server error has an unknown outcome, but 503 and 507 promise that nothing was written."""
        return not 400 <= self.code < 500 and self.code not in (503, 507)


@dataclass(slots=True, kw_only=True, eq=False)
class Put(Write):
    value: str
    labels: Labels


@dataclass(slots=True, kw_only=True, eq=False)
class Delete(Write):
    pass


@dataclass(slots=True, kw_only=True, eq=False)
class Get(Request):
    key: str
    found: Version | None = None


@dataclass(slots=True, kw_only=True, eq=False)
class List(Request):
    collection: Collection
    selector: str
    # With resourceVersion=0. That such lists are found to be stale shows that the checker can notice it.
    may_be_stale: bool = False
    found: list[Version] = field(default_factory=list)


class Notification(NamedTuple):
    type: str
    key: str
    revision: int


@dataclass
class Watch:
    """One watch from the first revision on, which resumes on any server."""

    collection: Collection
    selector: str
    seen: list[Notification] = field(default_factory=list)
    # The revision of each event and bookmark.
    positions: list[int] = field(default_factory=list)


@dataclass
class Record:
    requests: list[Request] = field(default_factory=list)
    watches: list[Watch] = field(default_factory=list)
    # All the registers' events, as each server gives them at the end.
    orders: dict[str, list[Event]] = field(default_factory=dict)
