#!/usr/bin/env python3
"""Fills three servers with simulated nodes and running pods, and measures memory, latency, lists of the past, a restart of all agents and a failover."""

import argparse
import concurrent.futures
import contextlib
import functools
import itertools
import json
import os
import random
import signal
import subprocess
import time
from collections.abc import Iterator

from local_cluster import (
    FIRST_PORT,
    SERVERS,
    Cluster,
    Json,
    deployment,
    pod_template,
    start,
    wait_until,
)

DEPLOYMENTS, REPLICAS = 100, 100
PODS_PER_NAMESPACE = DEPLOYMENTS * REPLICAS
FAULT_LOAD_S = 60
DAEMON_SETS = "/apis/apps/v1/namespaces/default/daemonsets"
ROLLED = "/api/v1/namespaces/team-0"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/team-0/endpointslices"


def deployments(team: int) -> str:
    return f"/apis/apps/v1/namespaces/team-{team}/deployments"


def is_rolled_out(cluster: Cluster, team: int) -> bool:
    return all(
        one["status"].get("observedGeneration") == one["metadata"]["generation"]
        and all(one["status"].get(count) == REPLICAS for count in ("replicas", "updatedReplicas", "readyReplicas"))
        for one in cluster.get(deployments(team))["items"]
    )


def timed(cluster: Cluster, method: str, path: str, body: Json | None = None, server: int = 0) -> float:
    began = time.monotonic()
    cluster.send(method, path, body, server)
    return 1000 * (time.monotonic() - began)


def report(what: str, times: list[float]) -> None:
    p50, p99 = (sorted(times)[(len(times) - 1) * percent // 100] for percent in (50, 99))
    print(f"{what}: p50 {p50:.0f} ms, p99 {p99:.0f} ms, longest {max(times):.0f} ms, of {len(times)}", flush=True)


def fill(cluster: Cluster, teams: int) -> None:
    before, began = cluster.resident_mb(), time.monotonic()
    print(f"no pods: {before} MB", flush=True)
    for team in range(teams):
        cluster.send("POST", "/api/v1/namespaces", {"metadata": {"name": f"team-{team}"}})
        for number in range(DEPLOYMENTS):
            cluster.send("POST", deployments(team), deployment(f"app-{number}", REPLICAS))
        wait_until("pods ready", functools.partial(is_rolled_out, cluster, team))
        pods, after = (team + 1) * PODS_PER_NAMESPACE, cluster.resident_mb()
        each = [round(1000 * (now - then) / pods, 1) for then, now in zip(before, after)]
        print(f"{pods} pods ready after {time.monotonic() - began:.0f} s: {after} MB, {each} KB a pod", flush=True)


def roll_out(cluster: Cluster) -> None:
    for number in range(DEPLOYMENTS):
        cluster.send("PATCH", f"{deployments(0)}/app-{number}", {"spec": {"template": {"metadata": {"labels": {"version": "2"}}}}})
    wait_until("the rollout", lambda: is_rolled_out(cluster, 0))


def probe_during_rollout(cluster: Cluster, nodes: int) -> None:
    times: dict[str, list[float]] = {}
    began = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        rollout = threads.submit(roll_out, cluster)
        for number in itertools.takewhile(lambda _: not rollout.done(), itertools.count()):
            for what, method, path, body in [
                ("create", "POST", f"{ROLLED}/configmaps", {"metadata": {"name": f"probe-{number}"}}),
                ("get", "GET", f"{ROLLED}/configmaps/probe-{number}", None),
                ("pods of a node", "GET", f"/api/v1/pods?fieldSelector=spec.nodeName=simulated-{number % nodes + 1}", None),
                ("page of 500 pods", "GET", f"{ROLLED}/pods?limit=500", None),
            ]:
                times.setdefault(what, []).append(timed(cluster, method, path, body, number % len(SERVERS)))
            time.sleep(0.05)
        rollout.result()
    print(f"{PODS_PER_NAMESPACE} pods replaced in {time.monotonic() - began:.0f} s")
    for what, measured in times.items():
        report(what, measured)


@contextlib.contextmanager
def gaps_during(cluster: Cluster, fault: str, server: int) -> Iterator[None]:
    """Writes and creates pods through a server, from before the block until long after it, and prints the longest gaps."""
    url = f"https://127.0.0.1:{FIRST_PORT + server}"
    command = ["kubebench", "failover", f"-kubeconfig={cluster.kubeconfig}", f"-server={url}", f"-seconds={FAULT_LOAD_S}", "-req-timeout=30s"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as load:
        time.sleep(5)
        yield
        result = json.loads(load.communicate()[0])

    for what in ("write", "bind"):
        ended = ", and none followed" if result.get(f"{what}_unrecovered") or not result[f"{what}_events"] else ""
        print(f"{fault}: no {what} for {result[f'{what}_longest_gap_ms']:.0f} ms{ended}", flush=True)


def expose(cluster: Cluster) -> None:
    """Gives each Deployment of the first team a Service."""
    for name in (f"app-{number}" for number in range(DEPLOYMENTS)):
        cluster.send("POST", f"{ROLLED}/services", {"metadata": {"name": name}, "spec": {"selector": {"app": name}, "ports": [{"port": 80}]}})
    wait_until("the endpoints", lambda: sum(len(ready_endpoints(one)) for one in cluster.get(SLICES)["items"]) == PODS_PER_NAMESPACE)


def ready_endpoints(endpoint_slice: Json) -> set[str]:
    return {one["targetRef"]["name"] for one in endpoint_slice.get("endpoints") or [] if one["conditions"]["ready"]}


def is_ready(node: Json) -> bool:
    return any(one["type"] == "Ready" and one["status"] == "True" for one in node["status"]["conditions"])


def versions_since(cluster: Cluster, collection: str, revision: int) -> Iterator[Json]:
    """Yields every version of the collection's objects from that revision until now. An annotation on one of them marks the end."""
    name = cluster.get(f"{collection}?limit=1")["items"][0]["metadata"]["name"]
    end = json.loads(cluster.send("PATCH", f"{collection}/{name}", {"metadata": {"annotations": {"example.test/end": "true"}}}))

    with contextlib.closing(cluster.connect(0)) as connection:
        connection.request("GET", f"{collection}?watch=true&resourceVersion={revision}")
        for line in connection.getresponse():
            version = json.loads(line)["object"]
            if version["metadata"]["resourceVersion"] == end["metadata"]["resourceVersion"]:
                return
            yield version
    raise RuntimeError(f"the watch of {collection} ended early")


def count_losses(cluster: Cluster, revision: int, slices: list[Json]) -> tuple[int, int]:
    """Counts the nodes and the endpoints that were not ready at some time after the revision."""
    nodes = {node["metadata"]["name"] for node in versions_since(cluster, "/api/v1/nodes", revision) if not is_ready(node)}
    before = {one["metadata"]["name"]: ready_endpoints(one) for one in slices}
    endpoints: set[str] = set()
    for one in versions_since(cluster, SLICES, revision):
        endpoints |= before.get(one["metadata"]["name"], set()) - ready_endpoints(one)
    return len(nodes), len(endpoints)


def restart_agents(cluster: Cluster, nodes: int) -> None:
    expose(cluster)
    slices = cluster.get(SLICES)
    with gaps_during(cluster, f"restart of {nodes} agents", server=0):
        cluster.restart_simulated_nodes()

    # A new pod on every node shows that all agents are back.
    spec = {"selector": {"matchLabels": {"app": "probe"}}, "template": pod_template("probe")}
    cluster.send("POST", DAEMON_SETS, {"metadata": {"name": "probe"}, "spec": spec})
    wait_until("a new pod on every node", lambda: cluster.get(f"{DAEMON_SETS}/probe")["status"].get("numberReady") == nodes)
    cluster.send("DELETE", f"{DAEMON_SETS}/probe")
    wait_until("the end of those pods", lambda: not cluster.get("/api/v1/namespaces/default/pods?limit=1")["items"])

    lost_nodes, lost_endpoints = count_losses(cluster, int(slices["metadata"]["resourceVersion"]), slices["items"])
    print(f"the restart lost {lost_nodes} of {nodes} nodes and {lost_endpoints} of {PODS_PER_NAMESPACE} endpoints", flush=True)
    if lost_nodes or lost_endpoints:
        raise SystemExit("a restart of the agents must lose no node and no endpoint")


def fail_over(cluster: Cluster) -> None:
    leader = next(server for server in SERVERS if cluster.get("/reckon/v1/status", server)["role"] == "leader")
    with gaps_during(cluster, "kill -9 of the leader", server=(leader + 1) % len(SERVERS)):
        os.kill(cluster.pid(leader), signal.SIGKILL)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--nodes", type=int, default=10_000)
    parser.add_argument("--pods", type=int, default=300_000, help=f"rounded up to a multiple of {PODS_PER_NAMESPACE}")
    args = parser.parse_args()
    with start(args.program, args.nodes) as cluster:
        fill(cluster, -(-args.pods // PODS_PER_NAMESPACE))
        first = cluster.get("/reckon/v1/status")["revision"]
        probe_during_rollout(cluster, args.nodes)
        revisions = random.Random(1).choices(range(first, cluster.get("/reckon/v1/status")["revision"]), k=100)
        for team, state in [(0, "replaced since"), (1, "unchanged since")][: -(-args.pods // PODS_PER_NAMESPACE)]:
            paths = [f"/at/{revision}/api/v1/namespaces/team-{team}/pods" for revision in revisions]
            report(f"past list of {PODS_PER_NAMESPACE} pods, {state}", [timed(cluster, "GET", path) for path in paths])
        restart_agents(cluster, args.nodes)
        fail_over(cluster)


if __name__ == "__main__":
    main()
