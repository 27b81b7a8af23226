"""Starts an agent on the data directory that a release's agent left: released_agent.py RECKON COMMIT [--record].

The fixture has that directory and its server's as a power cut leaves them, without containerd's images and containers. A pod has written to
a volume. With --record, the program must be the release, and the fixture is written anew. Run it inside .ci/isolated --root.
"""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import clusters
from lab.failure import require
from lab.machines import require_isolation
from lab.waiting import until

PROGRAM = os.path.abspath(sys.argv[1])
FIXTURE = Path(__file__).resolve().parents[1] / f"data/released/agent/{sys.argv[2]}.tar.xz"
EXPECTED = Path("expected.json")
LIMIT_S = 120
MANIFESTS = """---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {mode: blue}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 8080}]}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: web, image: reckon.local/web:1, volumeMounts: [{name: data, mountPath: /data}, {name: settings, mountPath: /settings}]}
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}, {name: settings, configMap: {name: settings}}]
"""


def kubectl(*words: str, stdin: str = "") -> str:
    """Repeats the command until it succeeds."""
    output = ""

    def succeeds() -> bool:
        nonlocal output
        done = subprocess.run(["kubectl", *words], input=stdin, capture_output=True, text=True, check=False)
        require(done.returncode == 0, done.stderr)
        output = done.stdout
        return True

    until(f"kubectl {' '.join(words)}", succeeds, LIMIT_S)
    return output


@contextlib.contextmanager
def cluster() -> Iterator[None]:
    os.makedirs("cluster/images")
    subprocess.run([PROGRAM, "demo-image", "web:1", "--to=cluster/images"], check=True)
    with clusters.up(PROGRAM, Path("cluster").absolute(), "--servers=1", "--agents=1", "--api-port=27443") as kubeconfig:
        os.environ["KUBECONFIG"] = str(kubeconfig)
        yield


@contextlib.contextmanager
def stopped(*names: str) -> Iterator[None]:
    pids = [int(Path(f"cluster/{name}.pid").read_text().split()[0]) for name in names]
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


def observed() -> dict[str, str]:
    return {
        "files": kubectl("exec", "web", "--", "cat", "/data/row", "/settings/mode"),
        "pod": kubectl("get", "pod", "web", "--output=jsonpath={.metadata.uid}"),
        "node": kubectl("get", "node", "agent-1", "--output=jsonpath={.metadata.uid} {.spec.podCIDR}"),
    }


def record() -> None:
    # `reckon up` issues the certificates that it lacks.
    kept = ["server-1", "agent-1", "cluster.json", "pki/ca.crt", "pki/ca.key", "pki/secrets.key"]
    excluded = ["LOG*", "*.sock", "*.ttrpc", "ballast", "pause.tar", "containerd/root", "containerd/state", "containerd/imported.json"]
    options = ["--create", "--xz", "--sparse", "--one-file-system", f"--file={FIXTURE}", *(f"--exclude={it}" for it in excluded)]

    with cluster():
        kubectl("apply", "--filename=-", stdin=MANIFESTS)
        kubectl("exec", "web", "--", "sh", "-c", "echo kept >/data/row")
        EXPECTED.write_text(json.dumps(observed()))

        with stopped("server-1", "agent-1"):
            subprocess.run(["tar", *options, EXPECTED, *(f"cluster/{it}" for it in kept)], check=True)
            # A reboot voids the saved view, so the agent's own tests open it.
            shutil.copytree("cluster/agent-1/view", FIXTURE.with_name(f"{sys.argv[2]}.view"), dirs_exist_ok=True)


def check() -> None:
    with tarfile.open(FIXTURE) as fixture:
        fixture.extractall()

    with cluster():
        found = observed()
    assert found == json.loads(EXPECTED.read_text()), found


if __name__ == "__main__":
    require_isolation()
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        (record if sys.argv[3:] == ["--record"] else check)()
