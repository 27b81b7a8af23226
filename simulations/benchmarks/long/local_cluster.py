"""Three servers and simulated nodes on this machine, and a client for them."""

import contextlib
import functools
import http.client
import json
import os
import pathlib
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from typing import Any

sys.path.append(str(pathlib.Path(__file__).resolve().parents[3] / "api/tests"))
from lab import clusters, processes, waiting

SERVERS = range(3)
FIRST_PORT = 26543
Json = dict[str, Any]
wait_until = functools.partial(waiting.until, seconds=600, tolerated=())


def is_stored_file(descriptor: pathlib.Path) -> bool:
    return os.path.realpath(descriptor).endswith((".sst", ".blob", ".segment"))


class Cluster:
    def __init__(self, folder: pathlib.Path, cleanup: contextlib.ExitStack) -> None:
        self.folder = folder
        self.cleanup = cleanup
        self.kubeconfig = folder / "admin.kubeconfig"
        self.tls = clusters.client_tls(self.kubeconfig)
        self.connections: dict[tuple[int, int], tuple[http.client.HTTPSConnection, float]] = {}

    def connect(self, server: int) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection("127.0.0.1", FIRST_PORT + server, context=self.tls, timeout=90)

    def send(self, method: str, path: str, body: Json | None = None, server: int = 0) -> bytes:
        """Each thread keeps a connection to each server, unless that may have been closed as idle."""
        key = (threading.get_ident(), server)
        connection, used = self.connections.pop(key, (None, 0.0))
        if connection is None or time.monotonic() - used > 5:
            connection = self.connect(server)
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": content_type})
        response = connection.getresponse()
        answer = response.read()
        self.connections[key] = (connection, time.monotonic())
        if response.status >= 300:
            raise RuntimeError(f"{method} {path}: {response.status} {answer[:400]!r}")
        return answer

    def get(self, path: str, server: int = 0) -> Json:
        return dict(json.loads(self.send("GET", path, server=server)))

    def pid(self, server: int) -> int:
        return int((self.folder / f"server-{server + 1}.pid").read_text())

    def restart_simulated_nodes(self) -> None:
        """Kills their process, and starts it again at once."""
        pid = int((self.folder / "simulated-nodes.pid").read_text())
        program = os.readlink(f"/proc/{pid}/exe")
        _, *arguments = pathlib.Path(f"/proc/{pid}/cmdline").read_text().rstrip("\0").split("\0")
        arguments[arguments.index("--follow-parent") + 1] = str(os.getpid())

        os.kill(pid, signal.SIGKILL)
        self.cleanup.enter_context(processes.running(self.folder / "simulated-nodes.log", program, *arguments))

    def resident_mb(self) -> list[int]:
        statuses = [pathlib.Path(f"/proc/{self.pid(server)}/status").read_text() for server in SERVERS]
        return [int(status.split("VmRSS:")[1].split()[0]) * 1024 // 10**6 for status in statuses]

    def open_descriptors(self) -> list[int]:
        """Leaves out the files of the store and the log, which grow with history up to their own limits. A deleted one counts."""
        opened = [pathlib.Path(f"/proc/{self.pid(server)}/fd").iterdir() for server in SERVERS]
        return [sum(not is_stored_file(descriptor) for descriptor in descriptors) for descriptors in opened]

    def threads(self) -> list[int]:
        return [len(os.listdir(f"/proc/{self.pid(server)}/task")) for server in SERVERS]


@contextlib.contextmanager
def start(program: str, nodes: int) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as folder:
        flags = ["--agents=0", f"--simulated-nodes={nodes}", f"--api-port={FIRST_PORT}", "--no-restart"]
        with clusters.up(program, pathlib.Path(folder), *flags), contextlib.ExitStack() as cleanup:
            yield Cluster(pathlib.Path(folder), cleanup)


def pod_template(app: str) -> Json:
    container = {"name": "main", "image": "example.test/app:1", "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}}}
    return {"metadata": {"labels": {"app": app}}, "spec": {"containers": [container]}}


def deployment(name: str, replicas: int) -> Json:
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": pod_template(name)}
    return {"metadata": {"name": name}, "spec": spec}
