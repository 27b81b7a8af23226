"""Generators for Deployments, ReplicaSets, StatefulSets, DaemonSets, Jobs and CronJobs."""

import time

from case import Case, Steps, can_start, pod_spec, terminating
from cluster import Json
from new_fields import with_pod_fields
from views import identity

STEPS = 18
# Of a minute, for an operation on a CronJob.
LAST_SECOND = 45
RECREATE_SINCE = 38
SELECTOR = {"matchLabels": {"app": "a"}}


def template(**fields: Json) -> Json:
    return {"metadata": {"labels": {"app": "a"}}, "spec": pod_spec(**fields)}


def lasting_template(c: Case, **fields: Json) -> Json:
    """For a case that never changes the image, so that the container can have more fields."""
    plain = template(**fields)
    return plain | {"spec": with_pod_fields(c, plain["spec"])}


def progress(c: Case, most: int = 99) -> None:
    """Ends terminating pods, or else starts waiting ones."""
    if c.pods(terminating):
        return c.reap(most)
    for pod in c.pods(can_start, most):
        c.report(pod, "available")


def common_step(c: Case, kind: str) -> Steps:
    action = c.one(*["progress"] * 9, *["image"] * 4, "one", "one", "unready", "ready", "Failed", "delete", "orphan")
    if action in ("progress", "one"):
        progress(c, 1 if action == "one" else 99)
    elif action == "image":
        c.patch(kind, "a", spec={"template": {"spec": pod_spec(c.one("v1", "v2", "v3", "bad"))}})
    elif action == "orphan":
        spec = c.objects(kind)[0]["spec"]
        c.delete(kind, "a", propagationPolicy="Orphan")
        yield
        c.create(kind, "a", spec=spec)
    else:
        for pod in c.pods(most=1):
            if action == "delete":
                c.delete("Pod", pod)
            else:
                c.report(pod, action)
    yield


def deployment(c: Case) -> Steps:
    def strategy() -> Json:
        rolling = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": c.one(0, 1, 3, "25%", "100%"), "maxUnavailable": c.one(1, 2, "10%", "50%")}}
        surge = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": c.one(1, 2, "30%"), "maxUnavailable": 0}}
        return c.one(rolling, rolling, rolling, surge, {"type": "Recreate", "rollingUpdate": None})

    c.create(
        "Deployment",
        "a",
        spec={"selector": SELECTOR, "template": template(nodeName=c.node("n")), "replicas": c.one(1, 2, 3, 5, 7), "strategy": strategy(), "progressDeadlineSeconds": 9000}
        | c.some(minReadySeconds=5000, revisionHistoryLimit=c.one(0, 1)),
    )
    yield
    progress(c)
    yield
    for _ in range(STEPS):
        if c.random.random() < 0.7:
            yield from common_step(c, "Deployment")
            continue
        scale = {"replicas": c.one(0, 1, 2, 4, 6, 9)}
        pause = {"paused": not c.objects("Deployment")[0]["spec"].get("paused")}
        both = scale | {"template": {"spec": pod_spec(c.one("v2", "v4"))}}
        c.patch("Deployment", "a", spec=c.one(scale, scale, scale, both, pause, {"paused": False}, {"strategy": strategy()}))
        yield


def statefulset(c: Case) -> Steps:
    def settings() -> Json:
        rolling = {"type": "RollingUpdate", "rollingUpdate": {"partition": c.one(0, 0, 1, 2, 5)}}
        recreate = [{"type": "Recreate", "rollingUpdate": None}] * 2 if c.peer_minor >= RECREATE_SINCE else []
        return {
            "updateStrategy": c.one(rolling, rolling, rolling, {"type": "OnDelete", "rollingUpdate": None}, *recreate),
            "ordinals": {"start": c.one(0, 1, 3)},
            "persistentVolumeClaimRetentionPolicy": {when: c.one("Retain", "Delete") for when in ("whenDeleted", "whenScaled")},
        }

    claim = {"metadata": {"name": "d"}, "spec": {"storageClassName": "none", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}
    c.create(
        "StatefulSet",
        "a",
        spec={"selector": SELECTOR, "template": template(nodeName=c.node("n")), "replicas": c.one(1, 2, 3), "serviceName": "s", "volumeClaimTemplates": [claim]}
        | c.some(podManagementPolicy="Parallel", minReadySeconds=5000, revisionHistoryLimit=1, **settings()),
    )
    for _ in range(2):
        yield
        progress(c)
    yield
    for _ in range(STEPS):
        if c.random.random() < 0.75:
            yield from common_step(c, "StatefulSet")
            continue
        c.patch("StatefulSet", "a", spec=dict([c.one(*settings().items(), *[("replicas", c.one(0, 1, 2, 3, 4))] * 3)]))
        yield
    c.delete("StatefulSet", "a", propagationPolicy=c.one("Background", "Foreground", "Orphan"))
    yield
    c.reap()
    yield


def daemonset(c: Case) -> Steps:
    def taints() -> Json:
        return c.one(None, None, [{"key": c.one("t", "u"), "effect": c.one("NoSchedule", "NoExecute", "PreferNoSchedule")}])

    nodes = [c.node(f"n{i}", {"role": c.one("x", "x", "x", "y")}, {"taints": taints()}) for i in range(c.one(2, 3, 4))]
    yield
    amount = c.one(1, 2, "30%", "100%")
    strategy = c.one({"type": "OnDelete"}, *[{"rollingUpdate": {"maxUnavailable": amount}}, {"rollingUpdate": {"maxSurge": amount, "maxUnavailable": 0}}] * 2)
    pod = template(nodeSelector={"case": c.ns, "role": "x"}, **c.some(tolerations=[{"key": "t", "operator": "Exists"}], hostNetwork=True))
    c.create("DaemonSet", "a", spec={"selector": SELECTOR, "template": pod, "updateStrategy": strategy} | c.some(minReadySeconds=5000, revisionHistoryLimit=1))
    # Which node is updated first is free, so a case ends when the sides differ only in that.
    c.is_tie = lambda: (
        c.state(0)["DaemonSet"] == c.state(-1)["DaemonSet"]
        and c.state(0)["Pod"].keys() != c.state(-1)["Pod"].keys()
        and len({str(sorted(identity(p).split()[2:] for p in c.objects("Pod", side))) for side in (0, -1)}) == 1
    )
    yield
    progress(c)
    yield
    for _ in range(STEPS):
        if c.is_tie():
            c.ended_by = "the sides updated different nodes first, which is a free choice"
            return
        if c.random.random() < 0.7:
            yield from common_step(c, "DaemonSet")
            continue
        c.patch("Node", c.one(*nodes), **c.one({"spec": {"taints": taints()}}, {"metadata": {"labels": {"role": c.one("x", "y")}}}))
        yield


def job(c: Case) -> Steps:
    indexed = c.one(True, False)
    restart = c.one("Never", "Never", "Never", "OnFailure")
    spec = {"template": lasting_template(c, nodeName=c.node("n"), restartPolicy=restart), "parallelism": c.one(1, 2, 3, 4)} | c.some(0.2, suspend=True)
    spec |= c.some(0.6, backoffLimit=c.one(0, 1, 3)) | c.some(1 if indexed else 0.7, completions=c.one(3, 4, 6)) | c.some(podReplacementPolicy="Failed")
    if indexed:
        rule = c.one({"succeededCount": 2}, {"succeededIndexes": "0"}, {"succeededIndexes": "0-2", "succeededCount": 2})
        spec |= {"completionMode": "Indexed"} | c.some(successPolicy={"rules": [rule]})
    if indexed and restart == "Never" and c.one(True, False):
        spec |= {"backoffLimitPerIndex": c.one(0, 1, 2)} | c.some(maxFailedIndexes=c.one(0, 1, 2))
    if restart == "Never":
        actions = ["Ignore", "Count", "FailJob"] + ["FailIndex"] * ("backoffLimitPerIndex" in spec)
        rules = [
            {"action": c.one(*actions)}
            | c.one(
                {"onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]},
                *[{"onExitCodes": {"operator": op, "values": [c.one(1, 2, 137)]}} for op in ("In", "In", "NotIn")],
            )
            for _ in range(2)
        ]
        spec |= c.some(0.5, podFailurePolicy={"rules": rules})
    c.create("Job", "a", spec=spec)
    yield
    for _ in range(STEPS):
        action = c.one("succeed", "succeed", "fail", "fail", "start", "delete", "evict", "end", "end", "end", "suspend", "resume", "resume", "scale")
        if action in ("suspend", "resume"):
            c.patch("Job", "a", spec={"suspend": action == "suspend"})
        elif action == "scale":
            size = c.one(0, 1, 3, 5)
            c.patch("Job", "a", spec={"parallelism": size} | c.some(0.5 * indexed, completions=size))
        elif action == "end":
            for pod in c.pods(terminating, 1):
                c.report(pod, *c.one(("Failed", 137), ("Failed", 137), ("Succeeded", 0)))
                c.delete("Pod", pod, gracePeriodSeconds=0)
        else:
            for pod in c.pods(most=1):
                if action in ("delete", "evict"):
                    c.report(pod, "unready")
                    if action == "evict":
                        c.evict(pod)
                    else:
                        c.delete("Pod", pod)
                elif action == "fail":
                    if restart == "Never":
                        c.report(pod, "Failed", c.one(1, 2))
                    else:
                        c.report(pod, "unready", restarts=c.one(1, 2))
                else:
                    c.report(pod, "Succeeded" if action == "succeed" else "available")
        yield


def replicaset(c: Case) -> Steps:
    """Adoption, release, and the choice of pods to delete. Each pod has its own deletion cost, so that the choice is never free."""
    node = c.node("n")
    costs = c.random.sample([*range(-20, 0), *range(1, 20)], STEPS)
    c.create("ReplicaSet", "a", spec={"selector": SELECTOR, "template": lasting_template(c, nodeName=node), "replicas": 3})
    yield
    for step, cost in enumerate(costs):
        action = c.one("scale", "scale", "stray", "stray", "release", "progress", "available", "unready", "Failed")
        if action == "scale":
            c.patch("ReplicaSet", "a", spec={"replicas": c.one(1, 2, 3, 5)})
        elif action == "stray":
            c.create("Pod", f"p{step}", {"annotations": {"controller.kubernetes.io/pod-deletion-cost": str(cost)}}, spec=pod_spec(nodeName=node))
            c.report(f"p{step}", c.one("available", "unready"))
            c.patch("Pod", f"p{step}", metadata={"labels": {"app": "a"}})
        elif action == "progress":
            progress(c)
        else:
            for pod in c.pods(most=1):
                if action == "release":
                    c.patch("Pod", pod, metadata={"labels": {"app": c.one("a", "b", "b")}})
                else:
                    c.report(pod, action)
        yield


def cronjob(c: Case) -> Steps:
    """It runs every minute. The case acts early in each minute, so that nothing races with a run."""

    def settings() -> Json:
        return {
            "concurrencyPolicy": c.one("Allow", "Forbid", "Replace"),
            "successfulJobsHistoryLimit": c.one(0, 1, 2),
            "failedJobsHistoryLimit": c.one(0, 1),
            "suspend": c.one(False, False, False, True),
            "startingDeadlineSeconds": c.one(None, None, 3600),
        }

    def await_next_minute() -> None:
        time.sleep(62 - time.time() % 60)
        c.log.append("a minute begins")

    job_spec = {"backoffLimit": 0, "template": template(nodeName=c.node("n"), restartPolicy="Never")}
    if time.time() % 60 > LAST_SECOND:
        await_next_minute()
    c.create("CronJob", "a", spec={"schedule": "* * * * *", "timeZone": c.one("UTC", "Asia/Kolkata"), "jobTemplate": {"spec": job_spec}} | settings())
    for _ in range(3):
        await_next_minute()
        yield
        for action in [c.one("Succeeded", "Succeeded", "Failed", "setting", "setting", "delete", "nothing") for _ in range(2)]:
            if time.time() % 60 > LAST_SECOND:
                break
            if action == "setting":
                c.patch("CronJob", "a", spec=dict([c.one(*settings().items())]))
            elif action == "delete" and c.names("Job"):
                c.delete("Job", c.one(*c.names("Job")), propagationPolicy="Background")
            elif action in ("Succeeded", "Failed"):
                for pod in c.pods(most=1):
                    c.report(pod, action, int(action == "Failed"))
            yield
