"""Runs one case of a generator: after each of its steps, waits until both sides are quiet, and compares them."""

import time
from collections.abc import Callable

import accepted
from case import COMPARED, Case, Steps
from cluster import CLUSTER_SCOPED, VERSION, Cluster, Json, differences, url
from result import Result

# Seconds without a change after which: equal states count as settled; Kubernetes' controllers are woken; different states count.
QUIET_S = 1.5
WAKE_S = 5.0
PATIENCE_S = 20.0
STEP_LIMIT_S = 180
WORKLOADS = ("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "CronJob", "Job", "PodDisruptionBudget", "ResourceQuota", "Service")


def settle(c: Case) -> accepted.Verdict:
    verdict = accepted.Verdict([], ends_case=False)
    compared = 0.0
    has_woken = False
    deadline = time.monotonic() + STEP_LIMIT_S
    while time.monotonic() < deadline:
        time.sleep(0.7)
        last = max(side.changed[c.ns] for side in c.sides)
        quiet = (time.monotonic() - last) / (1 + 2 * max(side.latency for side in c.sides))
        if quiet < QUIET_S or (quiet < PATIENCE_S and c.behind()):
            continue
        if compared != last:
            compared = last
            found = [accepted.describe(*difference) for difference in differences(c.state(0), c.state(-1))]
            verdict = accepted.judge(c.family, found, c)
        if not verdict.unaccepted:
            return verdict
        if c.is_tie():
            return accepted.Verdict([], ends_case=False)
        if quiet > WAKE_S and not has_woken:
            has_woken = True
            for kind in WORKLOADS:
                for name in c.names(kind):
                    c.touch(kind, name)
        elif quiet > PATIENCE_S:
            return verdict
    return accepted.Verdict(verdict.unaccepted or ["the sides did not come to rest"], ends_case=True)


def run(c: Case, generator: Callable[[Case], Steps]) -> Result:
    result = Result(c.family, c.seed, c.log)
    c.create("Namespace", c.ns)
    for side in c.sides:
        side.send("POST", url("ServiceAccount", c.ns), {"metadata": {"name": "default"}})
    sent = 0
    try:
        for _ in generator(c):
            if len(c.log) == sent:
                continue
            answers = [accepted.describe(*answer) for answer in c.answers]
            verdict = accepted.judge(c.family, answers, c) if answers else settle(c)
            result.found = verdict.unaccepted
            result.steps += 1
            pods = [f"{len(same)}x{key}" for key, same in sorted(c.state(0)["Pod"].items())]
            c.log.append(f"-- step {result.steps}: {' '.join(pods)}")
            sent = len(c.log)
            if result.found or answers or verdict.ends_case:
                break
    except LookupError as error:
        result.found = [f"the generator failed: {error!r}"]
    clean(c)
    return result


def clean(c: Case) -> None:
    """Deletes what would keep controllers busy. Deleting the namespace would cost more than the case."""
    for side in c.sides:
        for kind, name in set(c.made):
            if kind in WORKLOADS:
                side.send("DELETE", url(kind, c.ns, name), {"propagationPolicy": "Background"})
        for kind in ("Pod", "PersistentVolumeClaim"):
            side.send("DELETE", url(kind, c.ns), {"gracePeriodSeconds": 0})
        for kind, name in set(c.made):
            if kind in CLUSTER_SCOPED - {"Namespace"}:
                side.send("DELETE", url(kind, "", name))


def prepare(side: Cluster) -> None:
    shared: list[tuple[str, str, Json]] = [("PriorityClass", f"p{i}", {"value": value}) for i, value in enumerate((-5, 10, 20, 30, 40))]
    shared.append(("PriorityClass", "polite", {"value": 50, "preemptionPolicy": "Never"}))
    shared.append(("RuntimeClass", "heavy", {"handler": "h", "overhead": {"podFixed": {"cpu": "250m", "memory": "120Mi"}}}))
    for kind, name, fields in shared:
        side.require("POST", url(kind), {"apiVersion": VERSION[kind], "kind": kind, "metadata": {"name": name}} | fields)
    for kind in [*COMPARED, "Node", "Service"]:
        side.watch(kind)
