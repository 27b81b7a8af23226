"""How long a pod that a recovery removes may run on, and who is told. These pods are newer than the moment, and ignore SIGTERM."""

import time

from lab.failure import require
from lab.waiting import until
from outages.application import Json, workload
from outages.machines import Node

from .case import case
from .cluster import SmallCluster, processes
from .manifests import claim, claim_volume, host_volume, shell_pattern, shell_pod

SHORT_GRACE_S = 30
LONG_GRACE_S = 60
# For the signals and the test's polling.
TOLERANCE_S = 8
KEEP_THEIR_GRACE = "These removed pods keep their whole grace period"


def deploy_worker(cluster: SmallCluster, node: Node, grace_s: int, **volumes: Json) -> str:
    """Returns the pod's name. It records SIGTERM in a writable hostPath, which no other pod waits for."""
    script = "trap 'touch /app/signalled' TERM; while true; do sleep 1; done"
    pod = shell_pod(node, "worker", script, grace_s, {"app": host_volume(cluster.folder / "app"), **volumes})
    cluster.apply(workload("Deployment", "worker", pod))
    return str(cluster.wait_for_pod("worker")["metadata"]["name"])


def wait_for_sigterm(cluster: SmallCluster) -> float:
    """Returns its time."""
    signalled = cluster.folder / "app/signalled"
    until("the worker to get SIGTERM", signalled.exists, 60)
    return signalled.stat().st_mtime


def expect_end(node: Node, signalled: float, grace_s: int) -> None:
    remaining_s = signalled + grace_s + TOLERANCE_S - time.time()
    until(f"the worker to be killed {grace_s} s after SIGTERM", lambda: not processes(node, shell_pattern("worker")), remaining_s)


@case
def removed_pod_is_killed_after_30_seconds(cluster: SmallCluster) -> None:
    node = cluster.nodes[0]
    moment = cluster.revision()
    name = deploy_worker(cluster, node, grace_s=3600)

    cluster.lose_server()
    output = cluster.recover_server(f"--at={moment}")

    expect_end(node, wait_for_sigterm(cluster), SHORT_GRACE_S)
    require("killed after 30 s at most" in output, f"reckon recover does not say how long the pod may run:\n{output}")
    require(name not in output.partition(KEEP_THEIR_GRACE)[2], f"reckon recover promises the pod its whole grace period:\n{output}")


@case
def removed_pod_with_a_claim_keeps_its_grace_period(cluster: SmallCluster) -> None:
    node = cluster.nodes[0]
    moment = cluster.revision()
    cluster.apply(claim("data"))
    name = deploy_worker(cluster, node, LONG_GRACE_S, data=claim_volume("data"))

    cluster.lose_server()
    output = cluster.recover_server(f"--at={moment}")
    signalled = wait_for_sigterm(cluster)

    time.sleep(max(0, signalled + LONG_GRACE_S - TOLERANCE_S - time.time()))
    require(processes(node, shell_pattern("worker")), "the worker was killed before the end of its grace period")
    status = cluster.run_once("reckon status")
    require(name in status, f"reckon status does not name {name}, which still runs:\n{status}")
    require(name in output.partition(KEEP_THEIR_GRACE)[2], f"reckon recover does not say that the pod keeps its grace period:\n{output}")

    expect_end(node, signalled, LONG_GRACE_S)
    until("reckon status to forget the pod", lambda: name not in cluster.run_once("reckon status"), 30)
