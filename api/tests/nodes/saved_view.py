"""What an agent restarts from its saved view, while it reaches no server."""

import contextlib
import time
from collections.abc import Iterator

from lab.waiting import until
from outages.application import export, workload
from outages.machines import Node

from . import database
from .case import case
from .cluster import SmallCluster, processes, unplugged
from .database import Database
from .manifests import (
    IDLE,
    claim,
    claim_volume,
    host_volume,
    on,
    shell_pattern,
    shell_pod,
)

# Longer than the first back-off of a crashed container.
SERVER_DELAY_S = 12


def deploy_worker(cluster: SmallCluster, node: Node) -> None:
    """Its probe leaves a file, which shows that an agent looks after the running container."""
    probe = {"exec": {"command": ["touch", "/app/probed"]}, "periodSeconds": 1, "timeoutSeconds": 5}
    pod = shell_pod(node, "worker", IDLE, 1, {"app": host_volume(cluster.folder / "app")}, readinessProbe=probe)
    cluster.apply(workload("Deployment", "worker", pod))
    cluster.wait_for_pod("worker")


@contextlib.contextmanager
def agent_without_server(cluster: SmallCluster, node: Node) -> Iterator[None]:
    """Starts the stopped agent, and enters the block once it has resumed the worker. It reaches the server after the block."""
    probed = cluster.folder / "app/probed"
    with unplugged(node):
        probed.unlink()
        node.start_agent()
        until("the restarted agent to probe the worker", probed.exists, 60)
        yield


@case
def saved_view_revives_no_database(cluster: SmallCluster) -> None:
    """An operator moves a database by hand while its node's agent is down. That agent then starts, and reaches the server late."""
    new_node, old_node = cluster.nodes
    cluster.apply(export(cluster.folder, "ReadWriteOncePod"), claim("data", "ReadWriteOncePod", storageClassName="export"))
    deploy_worker(cluster, old_node)
    db = Database(cluster, database.stateful_set(old_node, claim_volume("data")), client_node=new_node)
    old_pod = cluster.wait_for_pod(database.NAME)

    old_node.stop_agent()
    [postmaster] = database.postmasters(old_node)
    old_node.shell(f"kill -KILL {postmaster}")
    until("the old server's end", lambda: database.servers_on(old_node) == 0)
    cluster.patch(f"statefulset/{database.NAME}", {"spec": {"template": {"spec": on(new_node)}}})
    cluster.kubectl(f"delete pod {old_pod['metadata']['name']} --force --grace-period=0 --wait=false")
    cluster.wait_for_pod(database.NAME, other_than=old_pod)

    with agent_without_server(cluster, old_node):
        time.sleep(SERVER_DELAY_S)
    db.expect_one_server()

    until("the agent to remove the old pod", lambda: not (old_node.data / "pods" / old_pod["metadata"]["uid"]).exists())
    db.expect_back_and_whole()


@case
def saved_view_restarts_a_crashed_container(cluster: SmallCluster) -> None:
    """The container crashes after the restarted agent has seen it running."""
    node = cluster.nodes[0]
    deploy_worker(cluster, node)
    [crashed] = processes(node, shell_pattern("worker"))

    node.stop_agent()
    with agent_without_server(cluster, node):
        node.shell(f"kill -KILL {crashed}")
        until("the restart of the crashed container", lambda: set(processes(node, shell_pattern("worker"))) - {crashed}, 30)
