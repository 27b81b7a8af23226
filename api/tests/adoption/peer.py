"""A real Kubernetes control plane and a mirror of it, on loopback."""

import contextlib
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from lab import processes, rival
from lab.api import Api, Json
from lab.waiting import until

CLUSTER = pathlib.Path(__file__).parents[3] / "simulations/benchmarks/peers/cluster.sh"


class Peer:
    def __init__(self, cleanup: contextlib.ExitStack) -> None:
        self.cleanup = cleanup
        self.source = Api(pathlib.Path("admin.kubeconfig").resolve())
        self.pids = {name: int(pid) for pid, name in map(str.split, pathlib.Path("pids").read_text().splitlines())}

    def spawn(self, *command: str, wait: bool = False) -> subprocess.Popen[bytes]:
        return self.cleanup.enter_context(processes.running(pathlib.Path(f"{command[0]}.log"), *command, wait=wait, stop_with=signal.SIGKILL))

    def start_mirror(self, kubeconfig: str, *flags: str) -> None:
        self.process = self.spawn("reckon", "mirror", "--kubeconfig", kubeconfig, *flags, wait=True)
        self.mirror = Api(pathlib.Path("reckon-mirror/admin.kubeconfig").resolve())
        self.catch_up()

    def kill_mirror(self) -> None:
        self.process.kill()
        self.process.wait()

    def gaps(self) -> list[Json]:
        return list(self.mirror.get("/reckon/v1/status")["mirror"]["gaps"])

    def catch_up(self) -> None:
        until("no gap is open", lambda: all(gap["to"] for gap in self.gaps()))

    @contextlib.contextmanager
    def apiserver_killed(self, *more: str) -> Iterator[None]:
        pid = self.pids["kube-apiserver"]
        flags = pathlib.Path(f"/proc/{pid}/cmdline").read_text().split("\0")[1:-1]
        os.kill(pid, signal.SIGKILL)
        yield
        self.pids["kube-apiserver"] = self.spawn("kube-apiserver", *flags, *more).pid
        until("kube-apiserver is back", lambda: self.source.run("kubectl get --raw /readyz"))


@contextlib.contextmanager
def start(program: str, audit_rules: list[Json], flags: str = "", files: pathlib.Path | None = None) -> Iterator[Peer]:
    """Changes to a temporary directory, which has the logs, and begins with the contents of the archive `files`."""
    path = pathlib.Path(program).resolve()
    rival.select()
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as cleanup:
        os.chdir(folder)
        if files:
            subprocess.run(["tar", "--extract", "--file", files], check=True)
        os.symlink(path, "reckon")
        policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"], "rules": audit_rules}
        pathlib.Path("policy.json").write_text(json.dumps(policy))
        os.environ.update(RUN=folder, HOME=folder, PATH=f"{folder}:{os.environ['PATH']}", no_proxy="*")
        os.environ["APISERVER_FLAGS"] = f"--audit-policy-file=policy.json --audit-log-path=audit.log {flags}"
        cleanup.callback(subprocess.call, [str(CLUSTER), "down"])
        subprocess.run([CLUSTER, "up"], check=True)
        try:
            yield Peer(cleanup)
        except BaseException:
            subprocess.run("tail -n 30 reckon.log; reckon status --kubeconfig reckon-mirror/admin.kubeconfig", shell=True, check=False)
            raise
