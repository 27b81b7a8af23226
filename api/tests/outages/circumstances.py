"""What else can be wrong with a cluster while an operation runs. docs/operate/outages.md has the table of these declarations."""

import contextlib
import functools
import os
import shutil
import signal
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from lab.failure import Failure
from lab.processes import shell
from lab.waiting import until

from . import record
from .cluster import Cluster
from .machines import Node

LATENESS_S = 8
HANG_S = 30


@dataclass
class Circumstance:
    name: str
    title: str
    # Lasts until the round is judged. It gets the node of the database `shared`, and those that the operations have as targets.
    arrange: Callable[[Cluster, list[Node]], contextlib.AbstractContextManager[None]]
    # It begins before the moment of a recovery, and not with the operations.
    is_earlier: bool = False
    # It passes by itself after this time, and counts as one more operation until then.
    lasts_s: int = 0
    costs: dict[str, int] = field(default_factory=dict)
    # Added to the costs that the operations declare.
    delay_s: int = 0


@contextlib.contextmanager
def dead_node(cluster: Cluster, _: list[Node]) -> Iterator[None]:
    """Its taint keeps every pod away from it."""
    node = Node(cluster.folder, len(cluster.nodes) + 1)
    node.flags = ("--taint=spare:NoSchedule",)
    condition = f"""get node {node.name} --ignore-not-found -o jsonpath='{{.status.conditions[?(@.type=="Ready")].status}}'"""

    # A recovery in an earlier round has revoked the first token.
    (cluster.folder / "agent-token").write_text(cluster.reckon("token create agent").split()[-1])
    node.boot()
    try:
        until("the third node", lambda: cluster.kubectl(condition) == "True")
    finally:
        node.power_off()
    until("the loss of the third node", lambda: cluster.kubectl(condition) == "Unknown")

    yield

    cluster.kubectl(f"delete node {node.name} --ignore-not-found")
    shutil.rmtree(node.data)


@contextlib.contextmanager
def late_server(_: Cluster, nodes: list[Node]) -> Iterator[None]:
    """Drops a node's first calls to the servers, after its agent starts and after a recovery."""
    rules = """table ip late {
        set nodes { type ipv4_addr; flags timeout; }
        chain input { type filter hook input priority 0; ip saddr @nodes tcp dport 6443 tcp flags syn drop; }
    }\n"""
    shell("nft -f -", rules)
    for node in nodes:
        node.before_connecting = functools.partial(shell, f"nft add element ip late nodes '{{ {node.ip} timeout {LATENESS_S}s }}'")

    yield

    for node in nodes:
        node.before_connecting = None
    shell("nft delete table ip late")


def shim_of(pid: str) -> int:
    while shell(f"ps -o comm= -p {pid}") != "containerd-shim":
        pid = shell(f"ps -o ppid= -p {pid}")
    return int(pid)


@contextlib.contextmanager
def hung_runtime(cluster: Cluster, _: list[Node]) -> Iterator[None]:
    """Stops the databases' shims. PostgreSQL runs on, and can be neither probed nor signalled, and its exit is not noticed."""
    servers = record.database_servers(cluster)
    if not servers:
        raise Failure("no database runs whose runtime could hang")

    # A reboot ends a shim, and its pid may be used again.
    shims = [os.pidfd_open(shim_of(server.first_pid)) for server in servers]

    def send(number: int) -> None:
        for shim in shims:
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(shim, number)

    send(signal.SIGSTOP)
    timer = threading.Timer(HANG_S, send, [signal.SIGCONT])
    timer.start()
    try:
        yield
    finally:
        timer.join()
        for shim in shims:
            os.close(shim)


CIRCUMSTANCES = {
    it.name: it
    for it in [
        Circumstance("dead_node", "A node without pods died earlier", dead_node, is_earlier=True),
        Circumstance("late_server", f"A node reaches a server {LATENESS_S} s after its agent's start, or after a recovery", late_server, delay_s=LATENESS_S),
        Circumstance("hung_runtime", f"The runtime does not answer for the database's container for {HANG_S} s", hung_runtime, lasts_s=HANG_S, costs={"database": 20}),
    ]
}


def table() -> str:
    rows = ["| Circumstance | Cost |", "| --- | --- |"]
    for it in CIRCUMSTANCES.values():
        costs = [f"{seconds} s for the {part}, whose probes fail" for part, seconds in it.costs.items()]
        if it.delay_s:
            costs.append(f"each time is {it.delay_s} s longer")
        rows.append(f"| {it.title} | {'; '.join(costs) or 'none'} |")
    return "".join(f"{row}\n" for row in rows)
