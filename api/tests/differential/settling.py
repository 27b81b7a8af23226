"""Runs one case of a generator: after each of its steps, waits until both sides are quiet, compares them, and checks the invariants."""

import time
from collections.abc import Callable

import accepted
import invariants
from case import COMPARED, Case, Steps, can_start, pod_status, terminating
from cluster import CLUSTER_SCOPED, STRATEGIC, VERSION, Cluster, Json, differences, url
from result import Result
from views import identity

# Seconds without a change after which: equal states count as settled; Kubernetes' controllers are woken; different states count.
QUIET_S = 1.5
WAKE_S = 5.0
PATIENCE_S = 20.0
STEP_LIMIT_S = 180
RESTLESS = "the sides did not come to rest"
# How often the nodes act before a difference counts as lasting.
NODE_ROUNDS = 6
WORKLOADS = ("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "CronJob", "Job", "PodDisruptionBudget", "ResourceQuota", "Service")


def settle(c: Case, patience_s: float = PATIENCE_S) -> accepted.Verdict:
    verdict = accepted.Verdict([])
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
            verdict = accepted.judge(c.family, found, c.peer_minor, c)
        if not verdict.unaccepted:
            return verdict
        if c.is_tie():
            return accepted.Verdict([])
        if quiet > WAKE_S and not has_woken:
            has_woken = True
            for kind in WORKLOADS:
                for name in c.names(kind):
                    c.touch(kind, name)
        elif quiet > patience_s:
            return verdict
    return accepted.Verdict([*verdict.unaccepted, RESTLESS])


def lasting_breaches(c: Case) -> list[str]:
    """Each kind has its own watch, so the record may lack an earlier change for a moment."""
    deadline = time.monotonic() + PATIENCE_S
    while (found := invariants.breaches(c.record)) and time.monotonic() < deadline:
        time.sleep(1)
    return found


def run_nodes(c: Case) -> bool:
    """Ends the terminating pods of both sides, or starts the waiting ones if neither has any. False if there is nothing to do."""
    pods = [(side, pod) for index, side in enumerate(c.sides) for pod in c.objects("Pod", index)]
    ending = [(side, pod) for side, pod in pods if terminating(pod)]
    acted_on = ending or [(side, pod) for side, pod in pods if can_start(pod)]
    for side, pod in acted_on:
        path = url("Pod", c.ns, pod["metadata"]["name"])
        if ending:
            side.send("DELETE", path, {"gracePeriodSeconds": 0})
        else:
            side.send("PATCH", f"{path}/status", {"status": pod_status("available", 0, 0)}, STRATEGIC)
        side.changed[c.ns] = time.monotonic()
    return bool(acted_on)


def settles_by_itself(c: Case) -> bool:
    """Whether the sides come to agree when only their nodes act.

    The sides must have the same running pods. Otherwise a wrong order of a rollout would count as settled, because every rollout ends alike.
    """
    running = [[identity(pod) for pod in c.objects("Pod", side) if not terminating(pod)] for side in (0, -1)]
    if running[0] != running[1]:
        return False

    for _ in range(NODE_ROUNDS):
        if not run_nodes(c):
            return False
        c.log.append("the nodes act by themselves")
        verdict = settle(c, WAKE_S)
        if not verdict.unaccepted:
            return not verdict.ended_by
    return False


def judge_step(c: Case, result: Result) -> None:
    if c.answers:
        verdict = accepted.judge(c.family, [accepted.describe(*answer) for answer in c.answers], c.peer_minor, c)
        result.ended_by = verdict.accepted_by
    else:
        verdict = settle(c)
        result.ended_by = verdict.ended_by
        c.compare_messages()
    result.found = verdict.unaccepted
    result.steps += 1
    pods = [f"{len(same)}x{key}" for key, same in sorted(c.state(0)["Pod"].items())]
    c.log.append(f"-- step {result.steps}: {' '.join(pods)}")

    result.breaches = lasting_breaches(c)
    if result.breaches or not result.found or c.answers or RESTLESS in result.found:
        return
    if settles_by_itself(c):
        result.settled = result.found
        result.found = []
        result.ended_by = "a difference settled by itself"
    result.breaches = lasting_breaches(c)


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
            judge_step(c, result)
            sent = len(c.log)
            if result.breaches or result.found or result.ended_by:
                break
    except LookupError as error:
        result.found = [f"the generator failed: {error!r}"]
    result.ended_by = result.ended_by or c.ended_by
    result.wording = [accepted.describe(place, *texts) for place, texts in c.wording.items()]
    del c.sides[-1].recorded[c.ns]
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
