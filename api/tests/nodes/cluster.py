"""The outage judge's cluster with only one server, and the steps that the cases take on it."""

import contextlib
import json
from collections.abc import Iterator
from pathlib import Path

from lab.processes import shell
from lab.waiting import PATIENCE_S, until
from outages import application
from outages.application import Json, is_ready
from outages.cluster import Cluster
from outages.machines import Node, Server


class SmallCluster(Cluster):
    def __init__(self, program: Path, folder: Path, cleanup: contextlib.ExitStack) -> None:
        super().__init__(program, folder, cleanup)
        self.server, *self.absent_servers = self.servers
        self.servers = [self.server]

    def create_network(self) -> None:
        """Agents are given three servers. The absent ones refuse connections, so that no agent waits for them."""
        super().create_network()
        for server in self.absent_servers:
            shell(f"ip address add {server.ip}/24 dev lan")

    def join(self, *servers: Server) -> None:
        """No other server joins."""
        self.server.wait_until_ready()

    def apply(self, *objects: Json) -> None:
        application.apply(self, *objects)

    def run_once(self, command: str) -> str:
        """Runs `kubectl …` or `reckon …` without a retry, and returns both of its outputs. It must exit with 0."""
        environment = f"KUBECONFIG={self.folder}/{self.server.name}.kubeconfig KUBECACHEDIR={self.folder}/cache PATH={self.folder}:$PATH"
        return shell(f"export {environment}\n{command} 2>&1 || {{ echo exit code $?; exit 1; }}")

    def pods(self, app: str) -> list[Json]:
        return list(self.get(f"/api/v1/namespaces/default/pods?labelSelector=app%3D{app}")["items"])

    def ready_pod(self, app: str, other_than: Json | None = None) -> Json | None:
        """The application's pod, if it has only one, and that is ready and stays."""
        pods = self.pods(app)
        if len(pods) != 1 or not is_ready(pods[0]) or "deletionTimestamp" in pods[0]["metadata"]:
            return None
        if other_than and other_than["metadata"]["uid"] == pods[0]["metadata"]["uid"]:
            return None
        return pods[0]

    def wait_for_pod(self, app: str, other_than: Json | None = None, seconds: float = PATIENCE_S) -> Json:
        until(f"a ready pod of {app}", lambda: self.ready_pod(app, other_than), seconds)
        return self.pods(app)[0]

    def waiting_message(self, app: str) -> str:
        """What the status of the application's pod says about its predecessor, or nothing."""
        for pod in self.pods(app):
            for container in pod["status"].get("containerStatuses", []):
                waiting = container["state"].get("waiting", {})
                if waiting.get("reason") == "WaitingForPredecessor":
                    return str(waiting["message"])
        return ""

    def is_node_ready(self, node: Node) -> bool:
        return is_ready(self.get(f"/api/v1/nodes/{node.name}"))

    def add_node(self) -> Node:
        node = Node(self.folder, len(self.nodes) + 1)
        self.nodes.append(node)
        node.boot()
        self.cleanup.callback(power_off_if_on, node)
        until(f"{node.name} to be ready", lambda: self.is_node_ready(node))
        return node

    def lose_server(self) -> None:
        """Erases the server, once the archive has what was written before this call."""
        revision = self.revision()
        until("the archive", lambda: (self.get("/reckon/v1/status")["archive"].get("revision") or 0) >= revision)
        self.server.erase()

    def run_recover(self, flags: str) -> str:
        backup = f"--backup=file://{self.folder}/archive --recovery-key-file={self.folder}/recovery.key"
        return self.run_once(f"reckon recover {backup} --data-dir={self.server.data} {flags}")

    def recover_server(self, flags: str) -> str:
        """Replaces the lost server, and returns the output of `reckon recover`."""
        output = self.run_recover(flags)
        print(output)
        self.server.start()
        self.server.wait_until_ready()
        return output

    def patch(self, target: str, patch: Json) -> None:
        self.kubectl(f"patch {target} --type=merge --patch-file=/dev/stdin", json.dumps(patch))


def power_off_if_on(node: Node) -> None:
    if node.machine.is_on():
        node.power_off()


@contextlib.contextmanager
def unplugged(node: Node) -> Iterator[None]:
    shell(f"ip link set {node.name} nomaster")
    try:
        yield
    finally:
        shell(f"ip link set {node.name} master lan")


def processes(node: Node, pattern: str) -> list[str]:
    """The pids, on the node, of the processes whose whole command line matches."""
    return node.shell(f"pgrep --full --exact '{pattern}' || true").split()
