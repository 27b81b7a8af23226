"""Connections that are being opened while a node's Service rules change."""

import concurrent.futures
import itertools

from lab.failure import require
from outages import programs
from outages.application import named, workload

from . import slow_host
from .case import case
from .cluster import SmallCluster
from .manifests import IDLE, shell_pod

CALLS = 10
# The round trip, and the pause between two changes, in seconds.
ROWS = [(2.5, 3.0), (0.7, 0.3), (2.5, 0.3)]


def call_slow_host(cluster: SmallCluster) -> int:
    """Starts a call each second, and returns how many were answered."""
    call = f"echo | timeout 25 nc {slow_host.ADDRESS} {programs.WEB_PORT}"
    answers = cluster.run_once(f"kubectl exec deployment/caller -- sh -c 'for _ in $(seq {CALLS}); do {call} & sleep 1; done; wait'")
    return answers.split().count("open")


@case
def slow_handshakes_survive_endpoint_changes(cluster: SmallCluster) -> None:
    """A pod calls a slow outside host, while the only endpoint of an unrelated Service is replaced again and again."""
    host = slow_host.SlowHost(cluster)
    ports = [{"port": programs.WEB_PORT}]
    endpoints = named("discovery.k8s.io/v1", "EndpointSlice", "churn", addressType="IPv4", ports=ports, endpoints=[])
    endpoints["metadata"]["labels"] = {"kubernetes.io/service-name": "churn"}
    caller = workload("Deployment", "caller", shell_pod(cluster.nodes[0], "caller", IDLE, 1))
    cluster.apply(caller, named("v1", "Service", "churn", spec={"ports": ports}), endpoints)
    cluster.wait_for_pod("caller")

    host.round_trip_s = max(round_trip_s for round_trip_s, _ in ROWS)
    answered = call_slow_host(cluster)
    require(answered == CALLS, f"without any change, {answered} of {CALLS} calls were answered")

    addresses = itertools.cycle(f"10.8.0.{number}" for number in range(1, 200))
    for round_trip_s, pause_s in ROWS:
        host.round_trip_s = round_trip_s
        changes = 0
        with concurrent.futures.ThreadPoolExecutor() as threads:
            calls = threads.submit(call_slow_host, cluster)
            while not calls.done():
                cluster.patch("endpointslice/churn", {"endpoints": [{"addresses": [next(addresses)]}]})
                changes += 1
                concurrent.futures.wait([calls], pause_s)

        outcome = f"at a round trip of {round_trip_s} s and {changes} changes, {calls.result()} of {CALLS} calls were answered"
        print(outcome)
        require(calls.result() == CALLS, outcome)
