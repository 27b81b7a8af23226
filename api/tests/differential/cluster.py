"""A client of one control plane, with a cache that watches keep current."""

import collections
import contextlib
import json
import re
import sys
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import clusters
from lab.https import NETWORK_ERRORS, NO_RESPONSE, Connection

Json = Any
MERGE = "application/merge-patch+json"
STRATEGIC = "application/strategic-merge-patch+json"
APPLY = "application/apply-patch+yaml"
GROUPS = {
    "v1": "Namespace Node Pod Service Endpoints ConfigMap ServiceAccount ResourceQuota LimitRange PersistentVolume PersistentVolumeClaim",
    "apps/v1": "Deployment ReplicaSet StatefulSet DaemonSet ControllerRevision",
    "resource.k8s.io/v1": "DeviceClass ResourceSlice ResourceClaim ResourceClaimTemplate",
    "batch/v1": "Job CronJob",
    "policy/v1": "PodDisruptionBudget",
    "discovery.k8s.io/v1": "EndpointSlice",
    "storage.k8s.io/v1": "StorageClass CSINode",
    "scheduling.k8s.io/v1": "PriorityClass",
    "node.k8s.io/v1": "RuntimeClass",
}
VERSION = {kind: version for version, kinds in GROUPS.items() for kind in kinds.split()}
CLUSTER_SCOPED = {"Namespace", "Node", "PersistentVolume", "StorageClass", "CSINode", "PriorityClass", "RuntimeClass", "DeviceClass", "ResourceSlice"}


def prefix(version: str) -> str:
    return "/api/v1" if version == "v1" else f"/apis/{version}"


def url(kind: str, namespace: str = "", name: str = "") -> str:
    plural = kind.lower() + ("" if kind == "Endpoints" else "es" if kind.endswith("s") else "s")
    scope = f"/namespaces/{namespace}" if namespace and kind not in CLUSTER_SCOPED else ""
    return f"{prefix(VERSION[kind])}{scope}/{plural}/{name}".rstrip("/")


def differences(a: Json, b: Json, path: str = "") -> Iterator[tuple[str, Json, Json]]:
    if isinstance(a, dict) and isinstance(b, dict):
        for key in sorted(a.keys() | b.keys()):
            yield from differences(a.get(key), b.get(key), f"{path}.{key}")
    elif isinstance(a, list) and isinstance(b, list) and len(a) == len(b):
        for x, y in zip(a, b):
            yield from differences(x, y, path + "[]")
    elif a != b:
        yield path[1:], a, b


@dataclass(frozen=True)
class Change:
    """One event of a watch."""

    revision: int
    object: Json
    is_removal: bool


class Cluster:
    def __init__(self, folder: Path, peer_minor: int) -> None:
        self.folder = folder
        self.peer_minor = peer_minor  # The minor version of the Kubernetes in this comparison.
        self.kubeconfig = folder / "admin.kubeconfig"
        self.tls = clusters.client_tls(self.kubeconfig)
        self.address: str = re.findall(r"https://([\d.:]+)", self.kubeconfig.read_text())[0]
        self.local = threading.local()
        # By case and kind. A cluster-scoped object belongs to the case that its name starts with.
        self.cache: dict[tuple[str, str], dict[str, Json]] = collections.defaultdict(dict)
        self.recorded: dict[str, list[Change]] = {}  # Every change of the cases that have a list here.
        self.changed: dict[str, float] = collections.defaultdict(float)
        self.versions: dict[str, int] = {}  # How far each kind's watch has come.
        self.latency = 0.0  # Of recent requests. A busy machine gets longer to settle.

    def send(self, method: str, path: str, body: Json = None, content: str = "application/json") -> tuple[int, Json]:
        if not hasattr(self.local, "link"):
            self.local.link = Connection(self.address, self.tls, limit_s=120)

        for _ in range(3):
            began = time.monotonic()
            code, answer = self.local.link.request(method, path, body, {"Content-Type": content, "User-Agent": "judge"})
            if code != NO_RESPONSE:
                self.latency += (time.monotonic() - began - self.latency) / 20
                return code, {"message": answer} if isinstance(answer, str) else answer
        return 599, {"message": "no answer"}

    def require(self, method: str, path: str, body: Json, content: str = "application/json") -> None:
        code, answer = self.send(method, path, body, content)
        if code >= 300:
            raise RuntimeError(f"{method} {path}: {answer}")

    def watch(self, kind: str) -> None:
        version = self.send("GET", url(kind) + "?limit=1")[1]["metadata"]["resourceVersion"]
        self.versions[kind] = int(version)
        threading.Thread(target=self._follow_until_stopped, args=(kind, version), daemon=True).start()

    def _follow_until_stopped(self, kind: str, version: str) -> None:
        with contextlib.suppress(*NETWORK_ERRORS):
            self._follow(kind, version)

    def _follow(self, kind: str, version: str) -> None:
        while True:
            link = Connection(self.address, self.tls, limit_s=None)
            for line in link.open("GET", f"{url(kind)}?watch=1&resourceVersion={version}"):
                event = json.loads(line)
                meta = event["object"]["metadata"]
                version = meta["resourceVersion"]
                case = (meta.get("namespace") or meta["name"]).split("-")[0]
                meta.pop("managedFields", None)
                if event["type"] == "DELETED":
                    self.cache[case, kind].pop(meta["name"], None)
                else:
                    self.cache[case, kind][meta["name"]] = event["object"]
                self.recorded.get(case, []).append(Change(int(version), event["object"], event["type"] == "DELETED"))
                self.changed[case] = time.monotonic()
                self.versions[kind] = int(version)
