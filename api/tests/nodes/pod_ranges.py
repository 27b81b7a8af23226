"""Each node has a pod range of its own."""

import ipaddress
import json

from lab.failure import require
from lab.waiting import until
from outages import programs
from outages.application import service
from outages.machines import OUTSIDE, Node

from .case import case
from .clients import Clients
from .cluster import SmallCluster
from .manifests import web_deployment


def pod_range(cluster: SmallCluster, node: Node) -> ipaddress.IPv4Network:
    return ipaddress.IPv4Network(cluster.kubectl(f"get node {node.name} -o jsonpath={{.spec.podCIDR}}"))


@case
def returning_node_gets_a_free_pod_range(cluster: SmallCluster) -> None:
    """The newest Node is deleted while its machine is off. Another machine joins and gets its range, and then the first boots again."""
    other, returning = sorted(cluster.nodes, key=lambda node: pod_range(cluster, node))
    other_range = pod_range(cluster, other)
    taken_range = pod_range(cluster, returning)
    cluster.apply(web_deployment(cluster.folder, returning, "web"), service("web", {"port": programs.WEB_PORT}))
    clients = Clients(cluster, other, {"web.name": "new:web"})
    clients.wait_until_served()

    returning.power_off()
    try:
        cluster.kubectl(f"delete node {returning.name}")
        newcomer = cluster.add_node()
        require(pod_range(cluster, newcomer) == taken_range, "the new node has another range, so this run shows nothing")
    finally:
        returning.boot()
    until(f"{returning.name} to be ready", lambda: cluster.is_node_ready(returning))

    new_range = pod_range(cluster, returning)
    require(new_range not in (other_range, taken_range), f"{returning.name} has the range {new_range}, which another node has too")
    clients.wait_until_served(90)
    address = ipaddress.IPv4Address(cluster.wait_for_pod("web")["status"]["podIP"])
    require(address in new_range, f"the pod's address {address} is not in its node's range {new_range}")
    require(pod_range(cluster, other) == other_range and pod_range(cluster, newcomer) == taken_range, "a stored Node was renumbered")


@case
def doctor_finds_a_node_that_routes_the_ranges_elsewhere(cluster: SmallCluster) -> None:
    """One node has a VPN within both ranges. The other has only routes that are no conflict."""
    healthy, conflicting = cluster.nodes
    healthy.shell(f"ip route add 10.0.0.0/8 via {OUTSIDE}; ip route add {pod_range(cluster, conflicting)} via {conflicting.ip}")
    conflicting.shell(f"ip route add 10.46.0.0/24 via {OUTSIDE}; ip route add 10.96.0.0/12 via {OUTSIDE} table 52")
    for node in cluster.nodes:
        node.restart_agent()

    def findings() -> list[str]:
        report = json.loads(cluster.run_once("(reckon doctor -o json || true)"))
        return [row["message"] for row in report["cluster"] if row["check"] == "routes"]

    until("a finding", findings, 60)
    pods = "10.46.0.0/24 on eth0 overlaps the pod range 10.44.0.0/14"
    services = "10.96.0.0/12 on eth0 overlaps the Service range 10.96.0.0/16"
    require(findings() == [f"{conflicting.name}: its route to {pods}, {services}"], f"{findings()}")

    conflicting.shell("ip route delete 10.46.0.0/24; ip route flush table 52")
    conflicting.restart_agent()
    until("the finding's end", lambda: not findings(), 60)
