"""A node's rules after an administrator loads a saved ruleset."""

import time

from lab.failure import require
from lab.waiting import until
from outages import programs
from outages.application import service

from .case import case
from .clients import Clients
from .cluster import SmallCluster
from .manifests import web_deployment

REPAIR_S = 5
OBSERVATION_S = 10


@case
def old_rules_of_a_saved_ruleset_are_replaced(cluster: SmallCluster) -> None:
    """The ruleset is saved as nftables' manual shows, and is loaded after a rollout."""
    node, web_node = cluster.nodes
    cluster.apply(web_deployment(cluster.folder, web_node, "web"), service("web", {"port": programs.WEB_PORT}))
    clients = Clients(cluster, node, {"web.name": "new:web"})
    old_pod = cluster.wait_for_pod("web")
    clients.wait_until_served()

    saved = cluster.folder / "nftables.conf"
    node.shell(f"(echo flush ruleset; nft list ruleset) >{saved}")
    require(old_pod["status"]["podIP"] in saved.read_text().split(), "the saved ruleset lacks the endpoint, so this run shows nothing")
    cluster.kubectl("rollout restart deployment/web")
    new_pod = cluster.wait_for_pod("web", other_than=old_pod)
    clients.wait_until_served()

    def has_only_the_new_endpoint() -> bool:
        words = node.shell("nft list ruleset").split()
        return new_pod["status"]["podIP"] in words and old_pod["status"]["podIP"] not in words

    node.shell(f"nft --file {saved}")
    until(f"the old rules to be replaced within {REPAIR_S} s", has_only_the_new_endpoint, REPAIR_S)
    repaired = time.time()
    time.sleep(OBSERVATION_S)
    problems = clients.problems_since(repaired)
    require(not problems, f"requests failed after the rules were replaced: {problems}")
