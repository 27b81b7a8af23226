"""What can be done to a cluster, and what each operation may cost the application. docs/operate/outages.md has the table of these declarations."""

import contextlib
import os
import signal
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from lab.failure import Failure
from lab.processes import shell
from lab.waiting import until

from . import application, record
from .cluster import Cluster
from .machines import NODE_GRACE_S, Node, Server
from .shapes import Shape, node_of, shared_pod, shared_pods

PARTS = {"web": "Web tier", "egress": "Calls to the outside", "database": "Single database", "webhook": "API writes"}


@dataclass
class Target:
    """What the seed has chosen for one operation."""

    cluster: Cluster
    node: Node
    server: Server
    # The revision before the round's preparations.
    moment: int
    shape: Shape
    # From a deletion to its undo.
    delay_s: int
    # Set by an operation that goes on to wait for the database. Its costs count from here, so that a needless wait does not excuse itself.
    end: float | None = None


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
    # The database's successor waits for its shutdown, so a slower one adds to the cost.
    awaits_shutdown: bool
    # Of the two databases, it may interrupt only `shared`.
    spares_local: bool

    def can_overlap(self, other: "Operation") -> bool:
        if "nodes" in self.needs | other.needs and "node" in self.needs | other.needs:
            return False
        return self.needs & other.needs <= {"node"}


OPERATIONS: dict[str, Operation] = {}


def operation(title: str, needs: str, prepare: Step | None = None, awaits_shutdown: bool = False, spares_local: bool = False, **costs: int) -> Callable[[Step], Step]:
    def register(run: Step) -> Step:
        OPERATIONS[run.__name__] = Operation(run.__name__, title, run, costs, set(needs.split()), prepare, awaits_shutdown, spares_local)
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
    """Rolls out the web tier, replaces one database's pod on its node, and moves the other's if its volume allows that."""
    cluster = target.cluster
    node = node_of(cluster, shared_pod(cluster))
    if target.shape.can_move:
        cluster.kubectl(f"cordon {node.name}")
    rollout(target)

    def uids() -> set[str]:
        return {pod["metadata"]["uid"] for pod in application.items(cluster, "pods -l 'app in (local,shared)'")}

    def scale(replicas: int) -> None:
        cluster.kubectl(f"""patch {target.shape.resource} --type=merge -p '{{"spec": {{"replicas": {replicas}}}}}'""")

    old = uids()
    # kubectl's own wait never ends if a pod of the same name appears between its read and its watch.
    cluster.kubectl("delete pod local-0 --wait=false")
    if target.shape.workload == "stateful_set":
        cluster.kubectl("delete pod shared-0 --wait=false")
    else:
        # These workloads would start the successor of a deleted pod beside it.
        scale(0)
    until("the end of the old pods", lambda: old.isdisjoint(uids()))

    scale(1)
    shared_pod(cluster)
    cluster.kubectl(f"uncordon {node.name}")


def delete_and_remedy(target: Target, remedy: str) -> None:
    """Repeats the remedy until it reports success, because it gives up on a pod whose node is lost or whose runtime hangs."""
    cluster = target.cluster
    cluster.kubectl(f"delete {target.shape.resource} --wait=false --ignore-not-found")
    time.sleep(target.delay_s)

    target.end = time.time()
    cluster.reckon(f"{remedy} --yes >>{cluster.folder}/remedies.log 2>&1")
    if not cluster.kubectl(f"get {target.shape.resource} --ignore-not-found"):
        raise Failure(f"reckon {remedy} reported success, and the workload is not back")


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


@operation("A deletion of the database's workload, and its undo", "shared", awaits_shutdown=True, spares_local=True, database=30)
def deletion_undone(target: Target) -> None:
    delete_and_remedy(target, f"undo {target.shape.resource} --since={target.moment} --verb=delete")


@operation("The same deletion, and a restore of the workload", "shared", awaits_shutdown=True, spares_local=True, database=30)
def deletion_restored(target: Target) -> None:
    delete_and_remedy(target, f"restore {target.shape.resource} --at={target.moment}")


@operation("A failover by hand, while the agent of the database's node is down", "shared node cordon firewall", database=40)
def failover(target: Target) -> None:
    """The administrator kills PostgreSQL, deletes its pod by force, and starts the agent once the database runs on the other node."""
    cluster = target.cluster
    old = shared_pod(cluster)["metadata"]
    target.node.stop_agent(signal.SIGKILL)
    try:
        def servers() -> list[record.DatabaseServer]:
            return [it for it in record.database_servers(cluster) if it.directory.parent.name == "export"]

        for server in servers():
            os.kill(int(server.first_pid), signal.SIGKILL)
        until("the end of the old server", lambda: not servers())

        cluster.kubectl(f"cordon {target.node.name}")
        cluster.kubectl(f"delete pod {old['name']} --force --grace-period=0 --wait=false --ignore-not-found")
        target.end = time.time()
        until("the database on the other node", lambda: any(application.is_ready(it) for it in shared_pods(cluster) if it["metadata"]["uid"] != old["uid"]))
    finally:
        target.node.start_agent()
        cluster.kubectl(f"uncordon {target.node.name}")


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


@operation("A recovery, if no pod was replaced after the moment", "servers shared web cordon", webhook=15)
def recovery_of_same_pods(target: Target) -> None:
    target.cluster.recover(f"--at={target.moment}")


@operation("A recovery, if pods were replaced after the moment", "servers shared", replace_pods, awaits_shutdown=True, web=40, database=40, webhook=15)
def recovery(target: Target) -> None:
    target.cluster.recover(f"--at={target.moment}")


@operation("The same with `--keep-running`", "servers shared", replace_pods, webhook=15)
def recovery_keeping_pods(target: Target) -> None:
    target.cluster.recover(f"--at={target.moment} --keep-running")


@operation("A recovery while the database's new node is unplugged", "servers shared nodes cordon", replace_pods, awaits_shutdown=True, web=40, egress=10, database=40, webhook=30)
def recovery_with_silent_node(target: Target) -> None:
    cluster = target.cluster
    newer = shared_pod(cluster)
    node = newer["spec"]["nodeName"]
    shell(f"ip link set {node} nomaster")
    try:
        recovery(target)
        time.sleep(NODE_GRACE_S + 10)
        answer = " ".join(cluster.reckon(f"why pod/{shared_pod(cluster)['metadata']['name']}").split())
        for words in (f"the backup shows the pod {newer['metadata']['name']} on node {node}", "kubectl annotate"):
            if words not in answer:
                raise Failure(f"reckon why does not say '{words}': {answer}")
    finally:
        shell(f"ip link set {node} master lan")


def table() -> str:
    rows = [["Operation", *PARTS.values()], ["---"] * (len(PARTS) + 1)]
    rows += [[it.title, *(f"{it.costs[part]} s" if part in it.costs else "none" for part in PARTS)] for it in OPERATIONS.values()]
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)
