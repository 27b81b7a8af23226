"""What can be done to a cluster, and what each operation may cost the application. docs/operate/outages.md has the table of these declarations."""

import contextlib
import signal
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from .cluster import Cluster
from .machines import NODE_GRACE_S, Failure, Node, Server, shell, until

PARTS = {"web": "Web tier", "egress": "Calls to the outside", "database": "Single database", "webhook": "API writes"}


@dataclass
class Target:
    """What the seed has chosen for one operation."""

    cluster: Cluster
    node: Node
    server: Server
    # The revision before the round's preparations.
    moment: int = 0


Step = Callable[[Target], None]


@dataclass
class Operation:
    name: str
    title: str
    run: Step
    # The parts whose requests may fail, and for how many seconds after the operation's end. Other parts may lose no request.
    costs: dict[str, int]
    # Two operations overlap only if they need different things. `node` stands for the target's node, which differs within a pair.
    needs: set[str]
    prepare: Step | None

    def can_overlap(self, other: "Operation") -> bool:
        if "nodes" in self.needs | other.needs and "node" in self.needs | other.needs:
            return False
        return self.needs & other.needs <= {"node"}


OPERATIONS: dict[str, Operation] = {}


def operation(title: str, needs: str, prepare: Step | None = None, **costs: int) -> Callable[[Step], Step]:
    def register(run: Step) -> Step:
        OPERATIONS[run.__name__] = Operation(run.__name__, title, run, costs, set(needs.split()), prepare)
        return run

    return register


@contextlib.contextmanager
def without_servers(cluster: Cluster) -> Iterator[None]:
    for server in cluster.servers:
        server.stop()
    try:
        yield
    finally:
        for server in cluster.servers:
            server.start()
        for server in cluster.servers:
            server.wait_until_ready()


def renew_worker(target: Target) -> None:
    """A new pod has no back-off."""
    target.cluster.kubectl(f"delete pod -l app=worker --field-selector spec.nodeName={target.node.name}")


def crash_worker(node: Node) -> None:
    find = "pgrep -f '^/usr/bin/python3 .* worker$'"
    crashed = node.shell(find)
    node.shell(f"kill -KILL {crashed}")
    until("the restart of a crashed container", lambda: node.shell(find) != crashed, 30)


def replace_pods(target: Target) -> None:
    """Rolls out the web tier, replaces one database's pod on its node, and moves the other's."""
    cluster = target.cluster
    node = cluster.kubectl("get pod shared-0 -o jsonpath={.spec.nodeName}")
    cluster.kubectl(f"cordon {node}")
    rollout(target)
    uids = "-o jsonpath='{.items[*].metadata.uid}'"
    old = set(cluster.kubectl(f"get pods local-0 shared-0 {uids}").split())
    # kubectl's own wait never ends if a pod of the same name appears between its read and its watch.
    cluster.kubectl("delete pod local-0 shared-0 --wait=false")
    until("the end of the old pods", lambda: old.isdisjoint(cluster.kubectl(f"get pods {uids}").split()))
    until("the move", lambda: cluster.kubectl("get pod shared-0 -o jsonpath={.spec.nodeName}"))
    cluster.kubectl(f"uncordon {node}")


@operation("A rolling update of the web tier", "web")
def rollout(target: Target) -> None:
    target.cluster.kubectl(f"set env deployment/web RELEASE={uuid.uuid4()}")


def break_web_tier(target: Target) -> int:
    """Starts a rollout that cannot finish, and returns the revision of that change."""
    return int(target.cluster.kubectl("set image deployment/web '*=reckon.local/typo:1' -o jsonpath={.metadata.resourceVersion}"))


@operation("A bad release of the web tier, and its undo", "web servers")
def undo(target: Target) -> None:
    target.cluster.reckon(f"undo {break_web_tier(target)} --restart")


@operation("The same, and a restore of the Deployment", "web servers")
def restore(target: Target) -> None:
    target.cluster.reckon(f"restore deployment/web --before {break_web_tier(target)} --restart")


@operation("A drain of a node", "cordon", database=30)
def drain(target: Target) -> None:
    target.cluster.kubectl(f"drain {target.node.name} --ignore-daemonsets --timeout=60s")
    target.cluster.kubectl(f"uncordon {target.node.name}")


@operation("A forced deletion of the database's pod, whose volume is on its node", "database", database=40)
def forced_deletion(target: Target) -> None:
    target.cluster.kubectl("delete pod local-0 --force --grace-period=0")


@operation("An agent is restarted", "node")
def agent_restart(target: Target) -> None:
    target.node.restart_agent()


@operation("An agent is killed, and systemd restarts it", "node")
def agent_kill(target: Target) -> None:
    target.node.restart_agent(signal.SIGKILL, pause_s=2)


@operation("containerd is stopped", "node")
def runtime_stop(target: Target) -> None:
    target.node.shell(f"kill {target.node.containerd()}")


@operation("containerd stalls and is killed", "node")
def runtime_kill(target: Target) -> None:
    pid = target.node.containerd()
    target.node.shell(f"kill -STOP {pid}; sleep 2; kill -KILL {pid}")


@operation("A firewall's reload flushes a node's rules", "firewall", web=5, egress=5, database=5)
def firewall_flush(target: Target) -> None:
    target.node.shell("nft flush ruleset")


@operation("All servers are down", "servers node", renew_worker, webhook=15)
def servers_down(target: Target) -> None:
    with without_servers(target.cluster):
        crash_worker(target.node)
        time.sleep(NODE_GRACE_S)


@operation("An agent is restarted while all servers are down", "servers node", renew_worker, webhook=15)
def agent_restart_without_servers(target: Target) -> None:
    with without_servers(target.cluster):
        target.node.restart_agent()
        time.sleep(5)
        crash_worker(target.node)


@operation("A node reboots while all servers are down", "servers node firewall", web=60, egress=60, database=60, webhook=60)
def reboot_without_servers(target: Target) -> None:
    with without_servers(target.cluster):
        target.node.power_off()
        target.node.boot()
        time.sleep(5)


@operation("A node is unplugged", "node", web=30, egress=10, database=30, webhook=30)
def unplug(target: Target) -> None:
    shell(f"ip link set {target.node.name} nomaster; sleep {NODE_GRACE_S + 15}; ip link set {target.node.name} master lan")


@operation("A server is replaced", "servers", webhook=10)
def server_replacement(target: Target) -> None:
    target.server.erase()
    target.cluster.reckon(f"member remove {target.server.name}")
    target.cluster.join(target.server)


@operation("An upgrade of the servers and the agents", "servers nodes", webhook=10)
def upgrade(target: Target) -> None:
    target.cluster.install()
    for server in target.cluster.servers:
        server.stop(signal.SIGTERM)
        server.start()
        server.wait_until_ready()
    for node in target.cluster.nodes:
        node.restart_agent()
        time.sleep(3)


@operation("A recovery, if no pod was replaced after the moment", "servers web cordon", webhook=15)
def recovery_of_same_pods(target: Target) -> None:
    target.cluster.recover(f"--at={target.moment}")


@operation("A recovery, if pods were replaced after the moment", "servers", replace_pods, web=40, database=40, webhook=15)
def recovery(target: Target) -> None:
    target.cluster.recover(f"--at={target.moment}")


@operation("The same with `--keep-running`", "servers", replace_pods, webhook=15)
def recovery_keeping_pods(target: Target) -> None:
    target.cluster.recover(f"--at={target.moment} --keep-running")


@operation("A recovery while the database's new node is unplugged", "servers nodes cordon", replace_pods, web=40, egress=10, database=40, webhook=30)
def recovery_with_silent_node(target: Target) -> None:
    cluster = target.cluster
    node = cluster.kubectl("get pod shared-0 -o jsonpath={.spec.nodeName}")
    shell(f"ip link set {node} nomaster")
    try:
        recovery(target)
        time.sleep(NODE_GRACE_S + 10)
        for words in (f"the backup shows the pod shared-0 on node {node}", "kubectl annotate"):
            if words not in " ".join(cluster.reckon("why pod/shared-0").split()):
                raise Failure(f"reckon why does not say '{words}'")
    finally:
        shell(f"ip link set {node} master lan")


def table() -> str:
    rows = [["Operation", *PARTS.values()], ["---"] * (len(PARTS) + 1)]
    rows += [[it.title, *(f"{it.costs[part]} s" if part in it.costs else "none" for part in PARTS)] for it in OPERATIONS.values()]
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)
