"""The judge's own record of one case, and its replay: what the case asked for, and each change of Reckon's objects in the order of revisions."""

import collections
from collections.abc import Iterator
from dataclasses import dataclass, field

from cluster import Change, Json
from views import condition, is_long_ready


@dataclass(frozen=True)
class Request:
    """A write of the case that Reckon accepted."""

    revision: int
    # As Kubernetes stored it, so that no fault of Reckon's can change what the case asked for.
    object: Json


@dataclass
class Record:
    changes: list[Change]
    requests: list[Request] = field(default_factory=list)
    # Uids of Reckon's objects, by what the case itself did to them.
    deleted: set[str] = field(default_factory=set)
    orphaning: set[str] = field(default_factory=set)
    evicted: set[str] = field(default_factory=set)
    relabelled: set[str] = field(default_factory=set)


@dataclass(frozen=True)
class Transition:
    """One change of an object. `before` is None for a creation, and `after` is the last version for a removal."""

    before: Json
    after: Json
    is_removal: bool

    def creates(self, kind: str) -> bool:
        return self.before is None and self.after["kind"] == kind

    def deletes(self, kind: str) -> bool:
        """Whether the object begins to terminate, or goes at once."""
        if self.before is None or self.after["kind"] != kind or is_terminating(self.before):
            return False
        return self.is_removal or is_terminating(self.after)


@dataclass(frozen=True)
class Asked:
    """The spec that the case last gave an object."""

    revision: int
    spec: Json
    changes_replicas: bool
    # Of the ReplicaSets at that moment.
    sizes: list[int]


def name(obj: Json) -> str:
    return str(obj["metadata"]["name"])


def uid(obj: Json) -> str:
    return str(obj["metadata"]["uid"])


def owners(obj: Json) -> list[Json]:
    return list(obj["metadata"].get("ownerReferences", []))


def is_terminating(obj: Json) -> bool:
    return "deletionTimestamp" in obj["metadata"]


def is_active(pod: Json) -> bool:
    return not is_terminating(pod) and pod["status"]["phase"] in ("Pending", "Running")


def is_available(pod: Json, min_ready_s: int = 0) -> bool:
    is_ready = is_active(pod) and condition(pod, "Ready").get("status") == "True"
    return is_ready and (min_ready_s == 0 or is_long_ready(pod))


class State:
    """Reckon's objects at one revision of a replay."""

    def __init__(self, record: Record) -> None:
        self.record = record
        self.objects: dict[str, dict[str, Json]] = collections.defaultdict(dict)  # By kind and uid.
        self.last_versions: dict[str, Json] = {}  # By uid, also of removed objects.
        self.first_owners: dict[str, list[Json]] = {}  # By uid.
        self.asked: dict[tuple[str, str], Asked] = {}  # By kind and name.
        self.last_request = 0

    def replay(self) -> Iterator[Transition]:
        """Yields each change after applying it."""
        items: list[Request | Change] = [*self.record.requests, *self.record.changes]
        for item in sorted(items, key=lambda it: it.revision):
            if isinstance(item, Request):
                self.apply_request(item)
            else:
                yield self.apply_change(item)

    def apply_request(self, request: Request) -> None:
        self.last_request = request.revision
        key = (request.object["kind"], name(request.object))
        spec = request.object.get("spec", {})
        changes_replicas = key in self.asked and self.asked[key].spec.get("replicas") != spec.get("replicas")
        self.asked[key] = Asked(request.revision, spec, changes_replicas, self.sizes())

    def apply_change(self, change: Change) -> Transition:
        obj = change.object
        before = self.objects[obj["kind"]].pop(uid(obj), None)
        if not change.is_removal:
            self.objects[obj["kind"]][uid(obj)] = obj
        self.last_versions[uid(obj)] = obj
        self.first_owners.setdefault(uid(obj), owners(obj))
        return Transition(before, obj, change.is_removal)

    def all(self, kind: str) -> list[Json]:
        return list(self.objects[kind].values())

    def sizes(self) -> list[int]:
        """Of the ReplicaSets that should have pods. A case has at most one Deployment."""
        sizes = [self.spec(it)["replicas"] for it in self.all("ReplicaSet")]
        return [size for size in sizes if size > 0]

    def spec(self, obj: Json) -> Json:
        """What the case asked for, or the stored spec of an object that a controller made."""
        asked = self.asked.get((obj["kind"], name(obj)))
        return asked.spec if asked else obj["spec"]

    def is_live(self, object_uid: str) -> bool:
        obj = self.last_versions.get(object_uid)
        return obj is not None and object_uid in self.objects[obj["kind"]] and not is_terminating(obj)

    def controller(self, obj: Json) -> Json:
        """Its last version, or None."""
        return next((self.last_versions.get(it["uid"]) for it in owners(obj) if it.get("controller")), None)

    def workload(self, pod: Json) -> Json:
        """The pod's controller, or the Deployment of its ReplicaSet."""
        owner = self.controller(pod)
        if owner and owner["kind"] == "ReplicaSet":
            return self.controller(owner) or owner
        return owner

    def pods_of(self, workload: Json) -> list[Json]:
        return [pod for pod in self.all("Pod") if (found := self.workload(pod)) and uid(found) == uid(workload)]
