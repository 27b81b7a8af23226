"""One seeded case: sends each operation to both sides, and plays the kubelet."""

import json
import random
import time
from collections.abc import Callable, Iterator

from cluster import MERGE, STRATEGIC, VERSION, Cluster, Json, url
from record import Record, Request, uid
from views import canonical, identity, messages, view, views

Steps = Iterator[None]  # A generator yields when both sides are to settle and be compared.
LONG_AGO = "2020-01-01T00:00:00Z"
COMPARED = [
    "Pod",
    "Deployment",
    "ReplicaSet",
    "StatefulSet",
    "DaemonSet",
    "ControllerRevision",
    "Job",
    "PodDisruptionBudget",
    "ResourceQuota",
    "ConfigMap",
    "CronJob",
    "ResourceClaim",
    "Endpoints",
    "EndpointSlice",
    "PersistentVolume",
    "PersistentVolumeClaim",
]


def live(pod: Json) -> bool:
    return "nodeName" in pod["spec"] and "deletionTimestamp" not in pod["metadata"] and pod["status"]["phase"] in ("Pending", "Running")


def terminating(pod: Json) -> bool:
    return bool(pod["metadata"].get("deletionGracePeriodSeconds"))


def can_start(pod: Json) -> bool:
    """The image `bad` never becomes ready."""
    return live(pod) and "available" not in identity(pod) and "bad" not in identity(pod)


def pod_spec(image: str = "v1", container: Json = None, **fields: Json) -> Json:
    return {
        "containers": [{"name": "c", "image": image, "imagePullPolicy": "Never"} | (container or {})],
        "automountServiceAccountToken": False,
        "terminationGracePeriodSeconds": 3000,
    } | fields


def pod_status(state: str, code: int, restarts: int) -> Json:
    """Times lie in the past, so that no back-off is waited for. Only a `ready` pod is too young for minReadySeconds."""
    ready = state in ("ready", "available")
    ended = state in ("Failed", "Succeeded")
    since = time.strftime("%FT%TZ", time.gmtime()) if state == "ready" else LONG_AGO
    run = {"terminated": {"exitCode": code, "finishedAt": LONG_AGO}} if ended else {"running": {"startedAt": LONG_AGO}}
    return {
        "phase": state if ended else "Running",
        "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": since}],
        "containerStatuses": [{"name": "c", "image": "i", "imageID": "", "ready": ready, "restartCount": restarts, "state": run}],
    }


class Case:
    def __init__(self, sides: list[Cluster], family: str, seed: int, namespace: str) -> None:
        self.sides = sides
        self.peer_minor = sides[0].peer_minor
        self.family = family
        self.seed = seed
        self.ns = namespace
        self.random = random.Random(f"{family}{seed}")
        self.log: list[str] = []
        self.answers: list[tuple[str, Json, Json]] = []  # Requests that got different answers.
        self.wording: dict[str, tuple[str, str]] = {}  # Messages that differ only in their text, by their place.
        self.record = Record(sides[-1].recorded.setdefault(namespace, []))
        self.made: list[tuple[str, str]] = []
        self.written: dict[tuple[Cluster, str], int] = {}
        self.ended_by = ""  # Why the generator stopped before its last step.
        self.is_tie: Callable[[], bool] = lambda: False  # Whether the present difference is a free choice.

    def one(self, *choices: Json) -> Json:
        return self.random.choice(choices)

    def some(self, chance: float = 0.4, **fields: Json) -> Json:
        return {key: value for key, value in fields.items() if self.random.random() < chance}

    def objects(self, kind: str, side: int = 0) -> list[Json]:
        return sorted(self.sides[side].cache[self.ns, kind].copy().values(), key=lambda o: (identity(o), canonical(view(o))))

    def names(self, kind: str) -> list[str]:
        return sorted(self.sides[0].cache[self.ns, kind].keys() - {"kube-root-ca.crt"})

    def state(self, side: int) -> Json:
        found = {kind: views(kind, list(self.sides[side].cache[self.ns, kind].values())) for kind in COMPARED}
        return json.loads(json.dumps(found).replace(self.ns, "NS"))

    def compare_messages(self) -> None:
        for kind in COMPARED:
            for objects in zip(self.objects(kind, 0), self.objects(kind, -1)):
                theirs, ours = map(messages, objects)
                for key in theirs.keys() & ours.keys():
                    if theirs[key] != ours[key]:
                        self.wording[f"{kind} {key}"] = (theirs[key], ours[key])

    def behind(self) -> bool:
        """Whether a watch, a controller or a scheduler has visibly not caught up yet."""

        def waits(obj: Json) -> bool:
            meta = obj["metadata"]
            if obj["kind"] == "Pod":
                return "nodeName" not in obj["spec"] and not obj["status"].get("conditions") and "awaits" not in meta.get("labels", {})
            observes = obj["kind"] in ("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "PodDisruptionBudget") and "deletionTimestamp" not in meta
            return "orphan" in meta.get("finalizers", []) or observes and obj.get("status", {}).get("observedGeneration") != meta["generation"]

        return any(side.versions.get(kind, version) < version for (side, kind), version in self.written.items()) or any(
            waits(obj) for side in self.sides for kind in COMPARED for obj in list(side.cache[self.ns, kind].values())
        )

    def send(self, method: str, kind: str, target: str | list[Json], body: Json, content: str = "application/json", sub: str = "") -> bool:
        """`target` is a name, or each side's object. `body` may be a function of the side's index."""
        stored = self.sides[-1].cache[self.ns, kind].get(target) if isinstance(target, str) else target[-1]
        answers = []
        for i, side in enumerate(self.sides):
            name = target if isinstance(target, str) else target[i]["metadata"]["name"]
            sent = body(i) if callable(body) else body
            answers.append(side.send(method, url(kind, self.ns, name) + sub, sent, content))
            side.changed[self.ns] = time.monotonic()
            # Only a recent Kubernetes has a version in a Status, so neither side's counts.
            answer = answers[-1][1]
            self.written[side, kind] = 0 if answer.get("kind") == "Status" else int(answer.get("metadata", {}).get("resourceVersion", 0))

        if method != "DELETE" and all(answer.get("kind") == kind for _, answer in answers):
            self.record.requests.append(Request(self.written[self.sides[-1], kind], answers[0][1]))
        if answers[-1][0] < 300 and stored:
            self.record_effect(method, sub, sent, uid(stored))

        label = target if isinstance(target, str) else identity(target[0])
        results = ["ok" if code < 300 else f"{code} {answer.get('message')}" for code, answer in answers]
        self.log.append(f"{method} {kind} {label}{sub} {json.dumps(sent)} -> {results[0]}".replace(self.ns, "NS"))
        if results[0][:3] != results[-1][:3]:
            self.answers.append((f"answer to {method} {kind}{sub}", results[0].replace(self.ns, "NS"), results[-1].replace(self.ns, "NS")))
        elif results[0] != results[-1]:
            self.wording[f"answer to {method} {kind}{sub}"] = (results[0], results[-1])
        return results[0] == "ok"

    def record_effect(self, method: str, sub: str, body: Json, object_uid: str) -> None:
        """Keeps what the case itself has done to one of Reckon's objects, so that no controller is blamed for it."""
        if sub == "/eviction":
            self.record.evicted.add(object_uid)
        elif method == "DELETE":
            self.record.deleted.add(object_uid)
            if body.get("propagationPolicy") == "Orphan":
                self.record.orphaning.add(object_uid)
        elif "labels" in body.get("metadata", {}):
            self.record.relabelled.add(object_uid)

    def create(self, kind: str, name: str, meta: Json = None, **fields: Json) -> bool:
        self.made.append((kind, name))
        return self.send("POST", kind, "", {"apiVersion": VERSION[kind], "kind": kind, "metadata": {"name": name} | (meta or {})} | fields)

    def patch(self, kind: str, target: str | list[Json], **fields: Json) -> bool:
        return self.send("PATCH", kind, target, fields, MERGE)

    def touch(self, kind: str, name: str) -> None:
        """Wakes Kubernetes' controller where it is known to miss a change. Reckon gets no such help."""
        self.sides[0].send("PATCH", url(kind, self.ns, name), {"metadata": {"annotations": {"touched": str(time.monotonic())}}}, MERGE)
        self.sides[0].changed[self.ns] = time.monotonic()

    def delete(self, kind: str, target: str | list[Json], **options: Json) -> bool:
        return self.send("DELETE", kind, target, options)

    def node(self, name: str, labels: Json = None, spec: Json = None, resources: Json = None, **status: Json) -> str:
        name = f"{self.ns}-{name}"
        room = {"cpu": "64", "memory": "64Gi", "pods": "110"} | (resources or {})
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": time.strftime("%FT%TZ", time.gmtime())}
        self.create(
            "Node",
            name,
            {"labels": {"case": self.ns, "kubernetes.io/hostname": name} | (labels or {})},
            spec=spec or {},
            status={"capacity": room, "allocatable": room, "conditions": [ready]} | status,
        )
        self.patch("Node", name, spec={"taints": (spec or {}).get("taints")})  # Admission has added `not-ready`.
        return name

    def pods(self, which: Callable[[Json], bool] = live, most: int = 99) -> list[list[Json]]:
        """Pairs of corresponding pods."""
        pairs = [list(pair) for pair in zip(*([p for p in self.objects("Pod", i) if which(p)] for i in range(len(self.sides))))]
        return pairs if len(pairs) <= most else self.random.sample(pairs, most)

    def report(self, pod: str | list[Json], state: str, code: int = 0, restarts: int = 0, **more: Json) -> None:
        self.send("PATCH", "Pod", pod, {"status": pod_status(state, code, restarts) | more}, STRATEGIC, "/status")
        self.log[-1] = f"{self.log[-1].split('/status')[0]} reports {state} {code or ''} {restarts or ''} {more or ''}".strip()

    def reap(self, most: int = 99) -> None:
        for pod in self.pods(terminating, most):
            self.delete("Pod", pod, gracePeriodSeconds=0)

    def evict(self, pod: list[Json]) -> None:
        self.send("POST", "Pod", pod, lambda i: {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod[i]["metadata"]["name"]}}, sub="/eviction")
