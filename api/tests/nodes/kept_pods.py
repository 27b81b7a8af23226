"""What `reckon recover --keep-running` says about pods whose Service goes back."""

import json
import time

from lab.failure import require
from outages import programs
from outages.application import Json, service
from outages.machines import Node

from .case import case
from .clients import Clients
from .cluster import SmallCluster
from .manifests import web_deployment

# The workloads, named after what a release changes in their Services.
NAMES = ["selector", "port", "nothing"]


def release(cluster: SmallCluster, node: Node, name: str, version: str) -> list[Json]:
    port_name = f"web-{version}" if name == "port" else "web"
    deployment = web_deployment(cluster.folder, node, name, ports=[{"name": port_name, "containerPort": programs.WEB_PORT}])
    deployment["spec"]["template"]["metadata"]["labels"]["version"] = version

    front = service(name, {"port": programs.WEB_PORT, "targetPort": port_name})
    if name == "selector":
        front["spec"]["selector"]["version"] = version
    return [deployment, front]


def wait_for_version(cluster: SmallCluster, version: str) -> None:
    for name in NAMES:
        cluster.kubectl(f"rollout status deployment/{name} --timeout=120s")
        labels = cluster.wait_for_pod(name)["metadata"]["labels"]
        require(labels["version"] == version, f"the pod of {name} has version {labels['version']}, and not {version}")


def roll_out(cluster: SmallCluster, node: Node, version: str) -> None:
    for name in NAMES:
        cluster.apply(*release(cluster, node, name, version))
    wait_for_version(cluster, version)


@case
def dry_run_names_workloads_whose_service_goes_back(cluster: SmallCluster) -> None:
    """The workload that it does not name must lose no request."""
    client_node, node = cluster.nodes
    clients = Clients(cluster, client_node, {f"web.{name}": f"new:{name}" for name in NAMES})
    roll_out(cluster, node, "1")
    flags = f"--at={cluster.revision()} --keep-running"
    roll_out(cluster, node, "2")
    clients.wait_until_served()

    begin = time.time()
    cluster.lose_server()
    output = cluster.run_recover(f"{flags} --dry-run")
    report = json.loads(cluster.run_recover(f"{flags} --dry-run -o json"))
    interrupted = {note["object"] for note in report.get("interrupted", [])}
    expected = {"apps/deployments/default/selector", "apps/deployments/default/port"}
    require(interrupted == expected, f"the dry run names {sorted(interrupted)} as interrupted, and not {sorted(expected)}:\n{output}")
    warning = output.partition("these workloads will be interrupted:")[2]
    require(all(name in warning for name in expected), f"the text of the dry run lacks a workload:\n{output}")

    cluster.recover_server(flags)
    wait_for_version(cluster, "1")
    clients.wait_until_served()
    problems = clients.problems_since(begin, {"web.nothing"})
    require(not problems, f"a workload that the dry run did not name was interrupted: {problems}")
