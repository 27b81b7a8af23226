#!/usr/bin/env python3
"""A mirror gives back what a newer Kubernetes accepted: newer.py RECKON. The source is a mock, one of whose APIs starts late. Run it inside .ci/isolated."""

import http.server
import json
import os
import sys
import tempfile
import threading
import time
import urllib.parse
import uuid
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import processes
from lab.api import Api, Json
from mirror import shows

POD = {"securityContext": {"seLinuxChangePolicy": "MountOption"}, "volumes": [{"name": "v", "emptyDir": {"mode": 448}}]}
# By plural: the version, the kind, the namespace and the spec.
CASES: dict[str, tuple[str, str, str, Json]] = {
    "deployments": ("apps/v1", "Deployment", "shop", {"template": {"spec": POD}}),
    "horizontalpodautoscalers": ("autoscaling/v2", "HorizontalPodAutoscaler", "shop", {"minReplicas": 0, "maxReplicas": 5}),
    "csidrivers": ("storage.k8s.io/v1", "CSIDriver", "", {"preventPodSchedulingIfMissing": True, "laterField": 1}),
    "laterrules": ("resource.k8s.io/v1", "LaterRule", "", {"taint": {"key": "example.com/bad"}}),
    "namespaces": ("v1", "Namespace", "", {"finalizers": ["kubernetes"]}),
}
DELETED = {plural: threading.Event() for plural in CASES}
REPAIRED = threading.Event()
VERBS = ["list", "watch"]


def stored(plural: str, version: str) -> Json:
    api_version, kind, namespace, spec = CASES[plural]
    metadata = {"name": "shop", "uid": str(uuid.uuid5(uuid.NAMESPACE_URL, plural)), "resourceVersion": version, "creationTimestamp": "2026-01-01T00:00:00Z"}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata | ({"namespace": namespace} if namespace else {}), "spec": spec}


def discovery() -> Json:
    groups: list[Json] = []
    for plural, (api_version, kind, namespace, _) in list(CASES.items())[:-1]:
        group, version = api_version.split("/")
        resource = {"resource": plural, "responseKind": {"kind": kind}, "scope": "Namespaced" if namespace else "Cluster", "verbs": VERBS}
        freshness = "Stale" if plural == "laterrules" and not REPAIRED.is_set() else "Current"
        groups.append({"metadata": {"name": group}, "versions": [{"version": version, "freshness": freshness, "resources": [resource]}]})
    return {"items": groups}


class Source(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass

    def do_GET(self) -> None:
        url = urllib.parse.urlparse(self.path)
        plural = url.path.rsplit("/", 1)[1]
        body = {"/apis": discovery(), "/api": {"versions": ["v1"]}, "/api/v1": {"resources": [{"name": "namespaces", "kind": "Namespace", "verbs": VERBS}]}}.get(url.path)
        if plural in CASES:
            body = {"metadata": {"resourceVersion": "1"}, "items": [stored(plural, "1")]}
        self.send_response(200 if body else 404)
        self.end_headers()
        if "watch=" in url.query:
            DELETED[plural].wait()
            body = {"type": "DELETED", "object": stored(plural, "2")}
        self.wfile.write(json.dumps(body).encode() + b"\n")
        time.sleep(240 * ("watch=" in url.query))


def main(program: str) -> None:
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Source)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    with processes.running(Path("log"), program, "mirror", "--kubeconfig=/dev/null", f"--server=http://127.0.0.1:{server.server_port}"):
        mirror = Api(Path("reckon-mirror/admin.kubeconfig").resolve())
        shows(mirror, f"{program} status", "resource.k8s.io: its discovery failed")
        REPAIRED.set()
        shows(mirror, f"{program} history laterrules/shop", "Found in the source")
        shows(mirror, "kubectl get laterrules -o name", r"^laterrule\S+\n$")
        for plural, (_, _, _, spec) in list(CASES.items())[:-1]:
            assert json.loads(mirror.run(f"kubectl -n shop get {plural}/shop -o json"))["spec"] == spec
            DELETED[plural].set()
            deletion = f"{program} export -n shop {plural}/shop --verb delete 2>/dev/null | jq .revision"
            shows(mirror, deletion, r"\d")
            manifests = json.loads(mirror.run(f"{program} undo $({deletion}) -o json 2>/dev/null"))["manifests"]["apply"]
            assert [it["spec"] for it in manifests] == [spec], manifests
        assert Path("log").read_text().startswith("ready: ") and len(Path("log").read_text().splitlines()) == 4


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        reckon = os.path.abspath(sys.argv[1])
        os.chdir(folder)
        os.environ["HOME"] = folder
        main(reckon)
