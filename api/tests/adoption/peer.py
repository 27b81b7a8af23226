"""A real Kubernetes control plane and a mirror of it, on loopback."""

import contextlib
import http.client
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
import launcher

__all__ = ["launcher"]

CLUSTER = pathlib.Path(__file__).parents[3] / "simulations/benchmarks/peers/cluster.sh"
Json = dict[str, Any]


def wait_until(what: str, holds: Callable[[], object], seconds: float = 120) -> None:
    deadline, error = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except (OSError, RuntimeError) as failure:
            error = failure
        time.sleep(0.2)
    raise AssertionError(f"timed out until {what}: {error}")


class Api:
    """For one thread."""

    def __init__(self, kubeconfig: pathlib.Path) -> None:
        self.kubeconfig, self.warning, text = kubeconfig, "", kubeconfig.read_text()
        tls = launcher.client_tls(kubeconfig)
        self.connection = http.client.HTTPSConnection(re.findall(r"https://([\d.:]+)", text)[0], context=tls, timeout=90)
        self.headers: dict[str, str] = {}
        self.used = 0.0

    def send(self, method: str, path: str, body: Json | None = None) -> Json:
        if time.monotonic() - self.used > 1:
            self.connection.close()
        self.used = 0.0
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        self.connection.request(method, path, body and json.dumps(body) or None, {"Content-Type": content_type, "User-Agent": "script"} | self.headers)
        response = self.connection.getresponse()
        answer, self.warning, self.used = response.read(), response.getheader("Warning", ""), time.monotonic()
        if response.status >= 300:
            raise RuntimeError(f"{method} {path}: {response.status} {answer[:400]!r}")
        return dict(json.loads(answer))

    def get(self, path: str) -> Json:
        return self.send("GET", path)

    def run(self, command: str, code: int = 0) -> str:
        """Returns the output and the errors of a shell command."""
        done = subprocess.run(["bash", "-eo", "pipefail", "-c", command], env=os.environ | {"KUBECONFIG": str(self.kubeconfig)}, capture_output=True, text=True, check=False)
        if done.returncode != code:
            raise RuntimeError(f"{command}: exit code {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout + done.stderr


class Peer:
    def __init__(self, cleanup: contextlib.ExitStack) -> None:
        self.cleanup = cleanup
        self.source = Api(pathlib.Path("admin.kubeconfig").resolve())
        self.pids = {name: int(pid) for pid, name in map(str.split, pathlib.Path("pids").read_text().splitlines())}

    def spawn(self, *command: str, wait: bool = False) -> subprocess.Popen[bytes]:
        return self.cleanup.enter_context(launcher.running(pathlib.Path(f"{command[0]}.log"), *command, wait=wait, stop_with=signal.SIGKILL))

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
        wait_until("no gap is open", lambda: all(gap["to"] for gap in self.gaps()))

    @contextlib.contextmanager
    def apiserver_killed(self, *more: str) -> Iterator[None]:
        pid = self.pids["kube-apiserver"]
        flags = pathlib.Path(f"/proc/{pid}/cmdline").read_text().split("\0")[1:-1]
        os.kill(pid, signal.SIGKILL)
        yield
        self.pids["kube-apiserver"] = self.spawn("kube-apiserver", *flags, *more).pid
        wait_until("kube-apiserver is back", lambda: self.source.run("kubectl get --raw /readyz"))


@contextlib.contextmanager
def start(program: str, audit_rules: list[Json], flags: str = "", files: pathlib.Path | None = None) -> Iterator[Peer]:
    """Changes to a temporary directory, which has the logs, and begins with the contents of the archive `files`."""
    path = pathlib.Path(program).resolve()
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
