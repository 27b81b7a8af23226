"""A pod waits for a predecessor only while there is a risk, and the operator can see and end the wait."""

import re
import time

from lab.failure import Failure, require
from lab.waiting import until
from outages.application import Json, workload
from outages.machines import NODE_GRACE_S, Node

from .case import case
from .cluster import SmallCluster, processes, unplugged
from .manifests import IDLE, claim, claim_volume, shell_pattern, shell_pod

HALF_AN_HOUR_S = 1800
WEEK_S = 604_800
# For a pod that nothing holds.
START_S = 30


def stateful_set(node: Node, name: str, grace_s: int) -> list[Json]:
    pod = shell_pod(node, name, IDLE, grace_s, {"data": claim_volume(name)})
    return [claim(name), workload("StatefulSet", name, pod, serviceName=name)]


def expect_start(cluster: SmallCluster, app: str, seconds: float, other_than: Json | None = None) -> set[str]:
    """Returns the messages with which the pod waited."""
    messages = set()

    def has_started() -> bool:
        if message := cluster.waiting_message(app):
            messages.add(message)
            raise Failure(f"its status says: {message}")
        return cluster.ready_pod(app, other_than) is not None

    until(f"the pod of {app} to start within {seconds:.0f} s", has_started, seconds)
    return messages


@case
def printed_command_ends_the_wait_for_a_hung_runtime(cluster: SmallCluster) -> None:
    """The old pod's process has died, but its shim hangs, so the runtime lists it as running. The operator deletes it by force."""
    node = cluster.nodes[0]
    cluster.apply(workload("StatefulSet", "stuck", shell_pod(node, "stuck", IDLE, 2), serviceName="stuck"))
    old_pod = cluster.wait_for_pod("stuck")
    [process] = processes(node, shell_pattern("stuck"))
    shim = node.shell(f"ps -o ppid= -p {process}")

    node.shell(f"kill -STOP {shim}; kill -KILL {process}")
    cluster.kubectl("delete pod stuck-0 --wait=false")
    # The operator waits until the grace period is well over.
    time.sleep(10)
    cluster.kubectl("delete pod stuck-0 --force --grace-period=0 --wait=false")
    until("the successor to print a command", lambda: "kubectl " in cluster.waiting_message("stuck"), 60)

    message = cluster.waiting_message("stuck")
    print(message)
    cluster.run_once(message[message.index("kubectl ") :])
    expect_start(cluster, "stuck", START_S, other_than=old_pod)
    require(node.shell(f"ps -o state= -p {shim}") == "T", "the shim no longer hangs, so this run shows nothing")


@case
def dead_node_holds_no_pod_after_a_recovery(cluster: SmallCluster) -> None:
    """The node was lost before the moment, and never ran a pod. One StatefulSet is restarted, and another is created."""
    node = cluster.nodes[0]
    dead = cluster.add_node()
    dead.power_off()
    cluster.apply(*stateful_set(node, "broker", WEEK_S))
    old_broker = cluster.wait_for_pod("broker")
    until(f"the loss of {dead.name}", lambda: not cluster.is_node_ready(dead))

    cluster.lose_server()
    output = cluster.recover_server("--keep-running")
    cluster.apply(*stateful_set(node, "fresh", HALF_AN_HOUR_S))
    cluster.kubectl("rollout restart statefulset/broker")
    status = cluster.run_once("reckon status")

    messages = expect_start(cluster, "fresh", START_S) | expect_start(cluster, "broker", START_S, other_than=old_broker)
    # The list of certificates names every node.
    warnings = [line for line in status.splitlines() if "after the recovery" in line]
    for text in [*messages, *warnings, output]:
        require(dead.name not in text, f"{dead.name} is named, although nothing should wait for it:\n{text}")


@case
def silent_node_holds_a_pod_for_the_node_grace(cluster: SmallCluster) -> None:
    """The node goes silent together with the server, so the backup cannot show what it runs."""
    node, silent = cluster.nodes
    cluster.lose_server()

    with unplugged(silent):
        output = cluster.recover_server("--keep-running")
        started = time.monotonic()
        cluster.apply(*stateful_set(node, "fresh", HALF_AN_HOUR_S))
        until(f"the pod's status to name {silent.name}", lambda: silent.name in cluster.waiting_message("fresh"), NODE_GRACE_S)
        status = cluster.run_once("reckon status")
        expect_start(cluster, "fresh", NODE_GRACE_S + START_S)
        waited_s = time.monotonic() - started
        later_status = cluster.run_once("reckon status")

    # The server's clock for the wait starts a little before it is ready.
    require(waited_s > NODE_GRACE_S - 5, f"the pod started after {waited_s:.0f} s, within the node grace")
    announcement = f"starts on another node: .*{silent.name}.* ends with the node grace"
    require(re.search(announcement, output), f"reckon recover does not name the wait:\n{output}")
    wait = f"have not said what they run: .*{silent.name}"
    require(re.search(wait, status), f"reckon status does not name the wait:\n{status}")
    require(not re.search(wait, later_status), f"reckon status names a wait that is over:\n{later_status}")
