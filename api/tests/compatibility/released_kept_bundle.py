"""Upgrades a cluster whose CA's key is only in a bundle that the release has kept: released_kept_bundle.py RECKON RELEASED.

The new program must go on keeping the bundle, and take the key from the archive and from a new backup. Run it inside .ci/isolated.
"""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import processes
from lab.failure import require
from lab.waiting import until

PROGRAM = os.path.abspath(sys.argv[1])
RELEASED = os.path.abspath(sys.argv[2])
FIRST = "127.0.0.1:27443"
SECOND = "127.0.0.1:27444"
WARNING = "only the backups have the CA's key"
# The archive's next owner may wait for 30 s.
LIMIT_S = 150


def run(line: str) -> str:
    return subprocess.check_output(line.split(), text=True, stderr=subprocess.STDOUT, timeout=120)


def wait_for(line: str, *texts: str) -> None:
    """Repeats a command until it succeeds and prints all the texts."""

    def prints_all() -> bool:
        done = subprocess.run(line.split(), text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=120, check=False)
        require(done.returncode == 0 and all(text in done.stdout for text in texts), done.stdout)
        return True

    until(f"{line} to print {texts}", prints_all, LIMIT_S)


def server(program: str, name: str, address: str, *flags: str) -> contextlib.AbstractContextManager[object]:
    common = [f"--name={name}", f"--data-dir={name}", f"--listen={address}", f"--advertise={address}", f"--archive=file://{Path.cwd()}/archive"]
    return processes.running(Path(f"{name}.log"), program, "server", *common, *flags)


def wait_until_archived(program: str, name: str) -> None:
    """Writes an object, and waits until the cluster calls it recoverable although no server has the key."""
    revision = int(run(f"kubectl create configmap {name} --output=jsonpath={{.metadata.resourceVersion}}"))

    def is_recoverable() -> bool:
        recovery = json.loads(run(f"{program} status --output=json"))["recovery"]
        require(recovery and recovery["recoverable"] and recovery["revision"] >= revision, f"the status has {recovery}")
        return True

    until(f"revision {revision} to be recoverable", is_recoverable, LIMIT_S)
    wait_for(f"{program} status", WARNING)


def keep_a_bundle() -> list[str]:
    """Replaces the release's only server by one without the CA's key, and returns the flags of that one."""
    os.environ["KUBECONFIG"] = "first/admin.kubeconfig"
    with server(RELEASED, "first", FIRST, "--init"):
        wait_for("kubectl get namespace default")
        invitation = json.loads(run(f"{RELEASED} member add second {SECOND} --promote --output=json"))
        flags = [f"--join=https://{FIRST}", f"--token={invitation['token']}"]

        with server(RELEASED, "second", SECOND, *flags):
            wait_for(f"{RELEASED} member transfer-leader second")
            Path("kubeconfig").write_text(Path("first/admin.kubeconfig").read_text().replace(FIRST, SECOND))
            os.environ["KUBECONFIG"] = "kubeconfig"
            wait_for(f"{RELEASED} member remove first --force")
            wait_until_archived(RELEASED, "released")
    return flags


def check() -> None:
    flags = keep_a_bundle()
    with server(PROGRAM, "second", SECOND, *flags):
        wait_for("kubectl get configmap released")
        wait_until_archived(PROGRAM, "upgraded")
        run(f"{PROGRAM} backup create --backup=file://{Path.cwd()}/backup")

    for name in ["archive", "backup"]:
        source = f"--backup=file://{Path.cwd()}/{name} --recovery-key-file=first/pki/recovery.key"
        run(f"{PROGRAM} backup verify {source}")
        run(f"{PROGRAM} backup restore-keys {source} --pki-dir=second/pki")
        restored = Path("second/pki/ca.key")
        assert restored.read_text() == Path("first/pki/ca.key").read_text(), f"the {name} has another key"
        restored.unlink()
    print("the CA's key was taken from the continued archive and from a new backup")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        try:
            check()
        except subprocess.CalledProcessError as failure:
            sys.exit(f"{failure}\n{failure.output}")
