#!/usr/bin/env python3
"""Lets namespaces, CRDs, Jobs and watches come and go, each under a new name, and checks that the servers' memory, file descriptors and threads level off."""

import argparse
import collections
import http.client
import statistics
import sys
import time

from local_cluster import SERVERS, Cluster, deployment, pod_template, start, wait_until

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
NODES, LIVE_TEAMS, OBJECTS = 20, 10, 10
# From the third quarter of the run to the last, by their medians.
GROWTH_MAX = 0.05
# Of each server, by unit.
MEASURES = {"MB": Cluster.resident_mb, "file descriptors": Cluster.open_descriptors, "threads": Cluster.threads}


class Team:
    def __init__(self, cluster: Cluster, number: int) -> None:
        self.cluster, self.server = cluster, number % len(SERVERS)
        self.name, self.group = f"team-{number}", f"team-{number}.example.test"
        self.watches: list[http.client.HTTPSConnection] = []
        schema = {"type": "object", "properties": {"size": {"type": "integer", "x-kubernetes-validations": [{"rule": "self >= 0"}]}}}
        versions = [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}]
        spec = {"group": self.group, "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}, "versions": versions}
        cluster.send("POST", DEFINITIONS, {"metadata": {"name": f"widgets.{self.group}"}, "spec": spec}, self.server)
        cluster.send("POST", "/api/v1/namespaces", {"metadata": {"name": self.name}}, self.server)

    def path(self, group: str, resource: str) -> str:
        return f"{f'/apis/{group}' if group else '/api'}/v1/namespaces/{self.name}/{resource}"

    def work(self) -> None:
        wait_until("the CRD", lambda: self.group.encode() in self.cluster.send("GET", "/apis", server=self.server))
        widgets = self.path(self.group, "widgets")
        for query in (f"{widgets}?", f"{self.path('', 'secrets')}?", f"/api/v1/pods?labelSelector=app={self.name}&",
                      "/api/v1/pods?fieldSelector=spec.nodeName=simulated-1&"):
            self.watches.append(self.cluster.connect(self.server))
            self.watches[-1].request("GET", f"{query}watch=1")
            if self.watches[-1].getresponse().status != 200:
                raise RuntimeError(f"the watch of {query} was refused")
        task = pod_template("task")
        task["metadata"]["annotations"] = {"reckon.dev/simulated-seconds": "1"}
        task["spec"]["restartPolicy"] = "Never"
        named = {"metadata": {"generateName": "one-"}}
        for path, body in [
            (self.path("batch", "jobs"), {**named, "spec": {"completions": OBJECTS, "parallelism": OBJECTS, "template": task}}),
            (self.path("apps", "deployments"), deployment(self.name, OBJECTS)),
            (self.path("", "services"), {**named, "spec": {"selector": {"app": self.name}, "ports": [{"port": 80}]}}),
            (self.path("", "secrets"), {**named, "stringData": {"password": self.name}}),
            *[(widgets, {**named, "apiVersion": f"{self.group}/v1", "kind": "Widget", "size": size}) for size in range(OBJECTS)],
        ]:
            self.cluster.send("POST", path, body, self.server)

    def leave(self) -> None:
        wait_until("the Job", lambda: "completionTime" in self.cluster.get(self.path("batch", "jobs"))["items"][0]["status"])
        self.cluster.send("DELETE", f"/api/v1/namespaces/{self.name}", server=self.server)
        self.cluster.send("DELETE", f"{DEFINITIONS}/widgets.{self.group}", server=self.server)
        for watch in self.watches:
            watch.close()


def quarter_medians(samples: list[int]) -> list[float]:
    return [statistics.median(samples[part * len(samples) // 4 : (part + 1) * len(samples) // 4]) for part in range(4)]


def report(samples: list[dict[str, list[int]]]) -> None:
    """Prints every measure, and then fails if one still grows."""
    growing = []
    for unit in MEASURES:
        quarters = quarter_medians([sum(sample[unit]) for sample in samples])
        print(f"all servers, median of each quarter: {quarters} {unit}")
        if quarters[3] > quarters[2] * (1 + GROWTH_MAX):
            growing.append(f"from {quarters[2]} to {quarters[3]} {unit}")
    if growing:
        sys.exit(f"the servers have not levelled off: they grew {', and '.join(growing)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--minutes", type=int, default=60, choices=range(4, 10_000), metavar="N")
    parser.add_argument("--seconds-per-team", type=float, default=2)
    args = parser.parse_args()
    teams: collections.deque[Team] = collections.deque()
    samples: list[dict[str, list[int]]] = []
    with start(args.program, NODES) as cluster:
        began, count = time.monotonic(), 0
        while len(samples) < args.minutes:
            count += 1
            teams.append(Team(cluster, count))
            time.sleep(max(0.1, began + count * args.seconds_per_team - time.monotonic()))
            teams[-1].work()
            if len(teams) > LIVE_TEAMS:
                teams.popleft().leave()
            if time.monotonic() - began > 60 * (len(samples) + 1):
                samples.append({unit: measure(cluster) for unit, measure in MEASURES.items()})
                figures = ", ".join(f"{values} {unit}" for unit, values in samples[-1].items())
                revision = cluster.get("/reckon/v1/status")["revision"]
                print(f"minute {len(samples)}: {count} teams, revision {revision}, {figures}", flush=True)
    report(samples)


if __name__ == "__main__":
    main()
