"""Opens the data directory of a release's mirror, and goes on recording: released_mirror.py RECKON COMMIT [--record]. Run it inside .ci/isolated.

The archive has the directory as kill -9 left it, what the mirror answered, and the etcd data of its source. With --record, the program
must be the release, and the archive is written anew.
"""

import json
import os
import pathlib
import signal
import subprocess
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from lab.api import Json
from lab.waiting import until
from peer import Peer, start

ARCHIVE = pathlib.Path(__file__).resolve().parents[1] / f"data/released/mirror/{sys.argv[2]}.tar.xz"
WORKLOADS = pathlib.Path(__file__).resolve().with_name("workloads.yaml")
EXPECTED = pathlib.Path("expected.json")
FLAGS = ("admin.kubeconfig", "--audit-log=audit.log", "--secret-values")
AUDIT_RULES: list[Json] = [{"level": "RequestResponse", "verbs": ["create", "update", "patch", "delete"], "namespaces": ["default"]}]
LISTS = ["api/v1/configmaps", "api/v1/secrets", "api/v1/pods", "apis/apps/v1/deployments", "apis/example.test/v1/widgets"]
MAPS = "/api/v1/namespaces/default/configmaps"


def change(peer: Peer, user: str) -> None:
    peer.source.run(f"kubectl --as {user} --as-group system:masters annotate --overwrite configmap/settings by={user}")
    until(f"the mirror names {user}", lambda: f"admin as {user}" in peer.mirror.run("reckon history configmap/settings"))


def history(peer: Peer, until: int) -> list[list[object]]:
    changes = peer.mirror.get(f"/reckon/v1/changes?resource=configmaps&namespace=default&order=oldest&until={until}")["items"]
    return [[it[field] for field in ["revision", "time", "verb", "actor"]] for it in changes]


def record(peer: Peer) -> None:
    peer.source.run(f"kubectl create -f {WORKLOADS}; kubectl create configmap settings; kubectl create configmap deleted")
    widget = {"apiVersion": "example.test/v1", "kind": "Widget", "metadata": {"name": "first"}}
    until("widgets are served", lambda: peer.source.send("POST", "/apis/example.test/v1/namespaces/default/widgets", widget))
    peer.source.run("kubectl create secret generic login --from-literal password=hunter2")
    past: Json = {}
    for user in ["ann", "bob"]:
        peer.start_mirror(*FLAGS)
        change(peer, user)
        last = peer.mirror.get("/reckon/v1/revision")["revision"]
        past |= {f"/at/{last}/{path}": peer.mirror.get(f"/at/{last}/{path}")["items"] for path in LISTS}
        EXPECTED.write_text(json.dumps({"last": last, "past": past, "history": history(peer, last), "gaps": peer.gaps()}))
        peer.kill_mirror()
        peer.source.run("kubectl delete configmap deleted --ignore-not-found")
    for pid in peer.pids.values():
        os.kill(pid, signal.SIGKILL)
    # Certificates would expire, and a mirror issues those that it lacks.
    excluded = [f"--exclude={pattern}" for pattern in ["*.kubeconfig", "*.crt", "ca.key", "server.key", "admin.key", "LOG*", "*.tmp"]]
    subprocess.run(["tar", "--create", "--xz", "--sparse", "--file", ARCHIVE, *excluded, "reckon-mirror", "etcd-data", EXPECTED], check=True)


def check(peer: Peer) -> None:
    expected = json.loads(EXPECTED.read_text())
    peer.source.run("kubectl create configmap missed")
    peer.start_mirror(*FLAGS)
    for path, items in expected["past"].items():
        assert items and peer.mirror.get(path)["items"] == items, f"{path} differs from what the release served"
    assert history(peer, expected["last"]) == expected["history"]
    assert all(gap in peer.gaps() for gap in expected["gaps"]), (expected["gaps"], peer.gaps())
    change(peer, "eve")
    names = [[it["metadata"]["name"] for it in api.get(MAPS)["items"]] for api in [peer.source, peer.mirror]]
    assert names[0] == names[1], names
    assert peer.mirror.get("/reckon/v1/upgrade")["level"] == 10
    assert "Raised the format level from 10" in peer.mirror.run("reckon upgrade finish")
    peer.mirror.run("reckon verify")
    print(f"{len(expected['past'])} lists, {len(expected['history'])} changes and {len(expected['gaps'])} gaps are as released")


if __name__ == "__main__":
    records = sys.argv[3:] == ["--record"]
    with start(sys.argv[1], AUDIT_RULES, files=None if records else ARCHIVE) as started:
        (record if records else check)(started)
