"""Recovers from a continuous archive that a release wrote, and continues it: released_archive.py RECKON COMMIT [--record].

The fixture has the archive of two leaders, the servers' directories as kill -9 left them, and what the release served. With --record,
the program must be the release, and the fixture is written anew. Run it inside .ci/isolated.
"""

import contextlib
import json
import os
import signal
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import clusters
from lab.failure import require
from lab.waiting import until

PROGRAM = os.path.abspath(sys.argv[1])
FIXTURE = Path(__file__).resolve().parents[1] / f"data/released/archive/{sys.argv[2]}.tar.xz"
EXPECTED = Path("expected.json")
KEY = "--recovery-key-file=recovery.key"
LISTS = ["api/v1/namespaces/default/configmaps", "api/v1/namespaces/default/secrets", "apis/apps/v1/deployments"]
# After a crash of all servers, the archive's next owner waits for 30 s.
PROOF_LIMIT_S = 150


def run(line: str) -> str:
    program, *arguments = line.split()
    return subprocess.check_output([PROGRAM if program == "reckon" else program, *arguments], text=True, timeout=120)


def get(path: str) -> Any:
    return json.loads(run(f"kubectl get --raw {path}"))


@contextlib.contextmanager
def cluster(folder: str, *flags: str) -> Iterator[None]:
    with clusters.up(PROGRAM, Path(folder).absolute(), "--agents=0", "--api-port=27443", "--no-restart", *flags) as kubeconfig:
        os.environ["KUBECONFIG"] = str(kubeconfig)
        yield


def write_and_archive(name: str) -> dict[str, Any]:
    """Returns the lists as of a revision that the cluster calls recoverable, by their paths."""
    run(f"kubectl create deployment {name} --image=none")
    run(f"kubectl create secret generic {name} --from-literal=password={name}")
    revision = int(run(f"kubectl create configmap {name} --output=jsonpath={{.metadata.resourceVersion}}"))
    until(f"revision {revision} to be recoverable", lambda: is_proved(revision), PROOF_LIMIT_S)
    return {f"/at/{revision}/{path}": get(f"/at/{revision}/{path}")["items"] for path in LISTS}


def is_proved(revision: int) -> bool:
    recovery = json.loads(run("reckon status --output=json"))["recovery"]
    require(recovery and recovery["recoverable"] and recovery["revision"] >= revision, f"the status has {recovery}")
    return True


def record(archive: str) -> None:
    with cluster("cluster", f"--archive={archive}"):
        past = write_and_archive("first")
        run("reckon member transfer-leader server-2")
        past |= write_and_archive("second")
        run(f"reckon backup create --backup={archive} --new-base")
        run("kubectl delete configmap first")
        past |= write_and_archive("third")
        for file in Path("cluster").glob("server-*.pid"):
            os.kill(int(file.read_text().split()[0]), signal.SIGKILL)
    EXPECTED.write_text(json.dumps(past))
    # The servers' certificates would expire, and `reckon up` issues those that it lacks.
    kept = [*Path("cluster").glob("server-?"), "cluster/cluster.json", *(f"cluster/pki/{it}" for it in ["ca.crt", "ca.key", "recovery.key", "secrets.key"])]
    subprocess.run(["tar", "--create", "--xz", "--sparse", f"--file={FIXTURE}", "--exclude=LOG*", "archive", EXPECTED, *map(str, kept)], check=True)


def recover(archive: str, folder: str, past: dict[str, Any]) -> None:
    run(f"reckon backup verify --backup={archive} {KEY}")
    run(f"reckon recover --backup={archive} {KEY} --full-history --drill --data-dir={folder}/server-1")
    with cluster(folder, "--servers=1"):
        for path, items in past.items():
            assert items and get(path)["items"] == items, f"{path} differs from what was served before the recovery"
        assert run("kubectl get secret first --output=go-template={{.data.password|base64decode}}") == "first"
        run("reckon verify")


def check(archive: str) -> None:
    with tarfile.open(FIXTURE) as fixture:
        fixture.extractall()
    Path("cluster/pki/recovery.key").rename("recovery.key")
    past = json.loads(EXPECTED.read_text())
    recover(archive, "as-released", past)
    with cluster("cluster", f"--archive={archive}"):
        past |= write_and_archive("upgraded")
    recover(archive, "continued", past)
    print(f"{len(past)} lists were recovered from the continued archive")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        (record if sys.argv[3:] == ["--record"] else check)(f"file://{work}/archive")
