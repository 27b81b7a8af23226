"""An agent's data directory moves to another disk."""

import shutil

from lab.failure import require
from lab.waiting import until
from outages.machines import Node

from . import database
from .case import case
from .cluster import SmallCluster
from .database import Database
from .manifests import claim, claim_volume


def refusal(cluster: SmallCluster, node: Node) -> str:
    """Starts the agent, which must fail, and returns its last line."""
    node.start_agent()
    until("the agent to refuse its start", lambda: node.agent.poll() is not None, 30)
    require(node.agent.returncode == 1, f"the agent exited with {node.agent.returncode}")
    return (cluster.folder / f"{node.name}.log").read_text().splitlines()[-1]


@case
def moved_directory_starts_no_second_database(cluster: SmallCluster) -> None:
    """The operator stops only the agent, copies its directory, and starts it there. Then they do as the refusal says."""
    client_node, node = cluster.nodes
    cluster.apply(claim("data", "ReadWriteOncePod"))
    db = Database(cluster, database.stateful_set(node, claim_volume("data")), client_node)
    old = node.data
    larger = cluster.folder / "larger"
    # The database changes its files during the copy.
    copy = f"rsync -ax --delete {old}/ {larger}/ || [ $? = 24 ]"

    node.stop_agent()
    node.shell(copy)
    node.data = larger
    said = refusal(cluster, node)
    require(f"'reckon agent --remove --data-dir {old}'" in said, said)

    # The new disk takes the old one's place.
    node.data = old
    node.shell(f"mount --bind {larger} {old}")
    said = refusal(cluster, node)
    require("moved or replaced" in said, said)
    node.shell(f"umount {old}")
    db.expect_one_server()

    node.shell(f"{cluster.folder}/reckon agent --remove --data-dir {old}")
    node.shell(copy)
    node.data = larger
    node.start_agent()
    db.clients.wait_until_served()

    require(node.shell("readlink /var/lib/kubelet/reckon-agent") == str(larger), "the kubelet's directory is still the old agent's")
    shutil.rmtree(old)
    db.query("checkpoint")
    db.expect_back_and_whole()
