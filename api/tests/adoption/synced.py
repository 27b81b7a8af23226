#!/usr/bin/env python3
"""The commands lead from a change to its commit, on a mirror of a real Kubernetes: synced.py RECKON. Run it inside .ci/isolated.

The script plays Argo CD's controller. The mirror gets the audit log only afterwards.
"""

import csv
import io
import json
import re
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab.api import Api, Json
from lab.waiting import until
from mirror import MAPS, WRITES, revision, shows
from peer import Peer, start

APPLICATIONS = "/apis/argoproj.io/v1alpha1/namespaces/argocd/applications"
SOURCE = {"repoURL": "https://ci:hunter2@git.example.com/shop.git", "path": "shop"}
OLD, NEW = "a" * 40, "b" * 40
LINK = f"Argo CD's Application argocd/shop, which synced `git log {OLD[:12]}..{NEW[:12]} -- shop` of https://git.example.com/shop.git"
NAMES = ["changed", "pruned", "by-hand"]


def install(peer: Peer) -> None:
    version = {"name": "v1alpha1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}
    spec = {"group": "argoproj.io", "scope": "Namespaced", "names": {"plural": "applications", "kind": "Application"}, "versions": [version]}
    peer.source.send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {"metadata": {"name": "applications.argoproj.io"}, "spec": spec})
    peer.source.run("kubectl create namespace argocd")
    until("Applications are served", lambda: peer.source.get(APPLICATIONS))


def play_two_syncs(peer: Peer) -> None:
    """During the second, a person deletes one of the Application's objects."""
    controller = Api(peer.source.kubeconfig)
    controller.headers = {"User-Agent": "argocd-application-controller/v0.0.0"}
    spec = {"source": SOURCE, "destination": {"namespace": "default"}}
    peer.source.send("POST", APPLICATIONS, {"apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": {"name": "shop"}, "spec": spec})

    def begin(commit: str) -> None:
        resources = [{"kind": "ConfigMap", "namespace": "default", "name": name} for name in NAMES]
        status = {"resources": resources, "sync": {"status": "OutOfSync", "revision": commit, "comparedTo": spec}}
        controller.send("PATCH", f"{APPLICATIONS}/shop", {"operation": {"sync": {"revision": commit}}, "status": status})

    def finish(commit: str) -> None:
        status = {"history": [{"revision": commit, "source": SOURCE}], "sync": {"status": "Synced"}}
        controller.send("PATCH", f"{APPLICATIONS}/shop", {"operation": None, "status": status})

    begin(OLD)
    for name in NAMES:
        annotations = {"argocd.argoproj.io/tracking-id": f"shop:/ConfigMap:default/{name}"}
        controller.send("POST", MAPS, {"metadata": {"name": name, "annotations": annotations}, "data": {"price": "1"}})
    finish(OLD)

    begin(NEW)
    controller.send("PATCH", f"{MAPS}/changed", {"data": {"price": "2"}})
    controller.send("DELETE", f"{MAPS}/pruned")
    peer.source.run("kubectl delete configmap by-hand")
    finish(NEW)


def changed_by(mirror: Api, commit: str) -> list[str]:
    return [it["key"]["name"] for it in json.loads(mirror.run(f"reckon history --commit {commit} -o json 2>/dev/null"))["items"]]


def a_late_audit_record_takes_a_deletion_out_of_the_sync(peer: Peer) -> None:
    revision(peer, "configmap/by-hand --verb delete", "true")
    until("the sync is recorded", lambda: changed_by(peer.mirror, NEW)[:2] == ["changed", "pruned"], 30)

    peer.kill_mirror()
    peer.source.run("""grep -h '"resource":"configmaps"' audit*.log >late.log""")
    peer.process = peer.spawn("sh", "-c", "exec reckon mirror --kubeconfig admin.kubeconfig --audit-log - <late.log")
    shows(peer.mirror, "reckon history configmap/by-hand --verb delete", "admin by kubectl")
    until("the deletion has no link", lambda: changed_by(peer.mirror, NEW) == ["changed", "pruned"], 30)
    assert changed_by(peer.mirror, OLD[:7]) == NAMES


def every_output_has_the_link(peer: Peer) -> None:
    def output(command: str) -> str:
        text = peer.mirror.run(f"{command} 2>/dev/null")
        assert "hunter2" not in text, text
        return text

    for flags in ["", "-o wide"]:
        table = output(f"COLUMNS=60 reckon history --commit {NEW} {flags}")
        assert table.count(LINK) == 1 and re.search(rf"\n    \d+ to \d+: {re.escape(LINK)}\n", table), table
    for command in ["history", "history -o json", "blame", "blame -o json"]:
        assert LINK in output(f"reckon {command} configmap/changed"), command
    assert LINK in output("(timeout 2 reckon history configmap/changed --follow || true)")

    row = next(csv.DictReader(io.StringIO(output(f"reckon history --commit {NEW} -o csv"))))
    assert (row["managed"], row["synced_revisions"]) == (LINK, NEW), row

    def first(flags: str) -> Json:
        return dict(json.loads(output(f"reckon export --commit {NEW} {flags}").splitlines()[0]))

    assert first("")["managed"]["sources"][0]["previous"] == OLD
    annotations = first("--format audit")["annotations"]
    assert (annotations["reckon.dev/managed"], annotations["reckon.dev/synced-revisions"]) == (LINK, NEW), annotations

    output(f"reckon export --commit {NEW} --format parquet >sync.parquet")
    query = "SELECT name, manager_kind, manager_namespace, manager_name, managed->>'$.sources[0].revision' FROM 'sync.parquet'"
    subprocess.run(["duckdb"], input=f"SET autoinstall_known_extensions = false; COPY ({query}) TO 'sync.csv' (HEADER false);\n", text=True, check=True)
    assert output("cat sync.csv").splitlines() == [f"{name},Application,argocd,shop,{NEW}" for name in ["changed", "pruned"]]


def an_agent_can_search_by_commit(peer: Peer) -> None:
    messages: list[Json] = [
        {"id": 1, "method": "initialize", "params": {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}},
        {"method": "notifications/initialized"},
        {"id": 2, "method": "tools/call", "params": {"name": "history", "arguments": {"commit": NEW[:7]}}},
    ]
    command = ["reckon", "mcp", "--kubeconfig", str(peer.mirror.kubeconfig)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdin and server.stdout
        print(*(json.dumps({"jsonrpc": "2.0"} | it) for it in messages), sep="\n", file=server.stdin, flush=True)
        answer = next(it for it in map(json.loads, server.stdout) if it.get("id") == 2)
    assert LINK in answer["result"]["content"][0]["text"], answer


def a_commit_without_changes_is_explained(peer: Peer) -> None:
    shows(peer.mirror, "reckon history --commit cccc", "record only the head that they synced")
    shows(peer.mirror, "reckon history --commit aaaa..bbbb", "it is a range", code=1)


if __name__ == "__main__":
    with start(sys.argv[1], [{"level": "Metadata", "verbs": WRITES}]) as cluster:
        install(cluster)
        cluster.start_mirror("admin.kubeconfig")
        play_two_syncs(cluster)
        for part in [a_late_audit_record_takes_a_deletion_out_of_the_sync, every_output_has_the_link, an_agent_can_search_by_commit,
                     a_commit_without_changes_is_explained]:
            part(cluster)
            print("ok:", part.__name__, flush=True)
