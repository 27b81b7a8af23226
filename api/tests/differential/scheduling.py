"""Generators for the scheduler. Each case has its own nodes and topology keys."""

import collections
import re
import threading
import time

from case import Case, Steps, pod_spec, terminating
from cluster import MERGE, Json
from new_fields import node_status, with_needed_feature, with_pod_fields
from policies import claim_spec, volume_spec

HOST = "kubernetes.io/hostname"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"


class Scores:
    """kube-scheduler's scores by pod, node and plugin, from its log."""

    LINE = re.compile(r'"Plugin scored node for pod".* pod="(\S+)" plugin="(\S+)" node="(\S+)" score=(\d+)')

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.offset = 0
        self.pods: Json = collections.defaultdict(lambda: collections.defaultdict(dict))

    def of(self, c: Case, name: str) -> dict[str, dict[str, int]]:
        with self.lock, open(c.sides[0].folder / "scheduler.log") as log:
            log.seek(self.offset)
            for pod, plugin, node, score in self.LINE.findall(log.read()):
                self.pods[pod][node][plugin] = int(score)
            self.offset = log.tell()
            return dict(self.pods[f"{c.ns}/{name}"])


SCORES = Scores()


def taints(c: Case) -> Json:
    return c.one(None, None, None, [{"key": c.one("t", "u"), "value": "1", "effect": c.one("NoSchedule", "PreferNoSchedule")}])


def node_labels(c: Case) -> Json:
    return c.some(0.9, **{f"{c.ns}/zone": c.one("a", "b", "c")}, disk=c.one("ssd", "hdd"), rank=c.one("1", "5", "9"))


def add_node(c: Case, i: int, small: bool) -> None:
    room = {"cpu": c.one("2", "3") if small else c.one("3", "4", "7", "12"), "memory": c.one("4Gi", "6Gi", "16Gi"), "pods": c.one("4", "110", "110")}
    name = c.node(f"n{i}", node_labels(c), {"taints": taints(c)}, room | c.some(0.6, **{"example.com/gpu": "2", "ephemeral-storage": "3Gi"}), **node_status(c))
    c.create("CSINode", name, spec={"drivers": [{"name": "example.com", "nodeID": name, "allocatable": {"count": c.one(1, 2, 9)}}]})


def node_term(c: Case) -> Json:
    return {
        "matchExpressions": [
            c.one(
                {"key": "disk", "operator": c.one("In", "NotIn"), "values": ["ssd"]},
                {"key": "rank", "operator": c.one("Gt", "Lt"), "values": ["5"]},
                {"key": "disk", "operator": c.one("Exists", "Exists", "DoesNotExist")},
                {"key": f"{c.ns}/zone", "operator": "In", "values": ["a", "b"]},
            )
        ]
    }


def pod_term(c: Case) -> Json:
    selector = c.one(*[{"matchLabels": {"app": c.one("a", "b")}}] * 4, {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["a"]}]}, {})
    return {"labelSelector": selector, "topologyKey": c.one(HOST, f"{c.ns}/zone")} | c.some(0.2, matchLabelKeys=["rev"])


def affinity_term(c: Case) -> Json:
    term = pod_term(c)
    return term if "matchLabelKeys" in term else term | c.some(0.15, mismatchLabelKeys=["rev"])


def spread(c: Case) -> Json:
    rule = pod_term(c) | {"maxSkew": c.one(1, 1, 2)} | c.some(0.3, nodeTaintsPolicy="Honor")
    rule |= c.some(0.3 * (rule["topologyKey"] != HOST), nodeAffinityPolicy="Ignore")
    return rule | c.one({"whenUnsatisfiable": "ScheduleAnyway"}, {"whenUnsatisfiable": "DoNotSchedule"} | c.some(0.3, minDomains=3))


def resources(c: Case) -> Json:
    return {
        "resources": {
            "requests": {"cpu": c.one("100m", "350m", "700m", "1", "1500m"), "memory": c.one("100Mi", "700Mi", "2Gi")},
            "limits": c.some(0.08, **{"example.com/gpu": "1", "ephemeral-storage": "2Gi"}),
        }
    }


def random_pod(c: Case, hard: float) -> Json:
    affinity = {
        kind: c.some(hard, **{REQUIRED: [affinity_term(c) for _ in range(c.one(1, 1, 2))]})
        | c.some(0.25, **{PREFERRED: [{"weight": c.one(1, 30, 100), "podAffinityTerm": affinity_term(c)}]})
        for kind in ("podAffinity", "podAntiAffinity")
    }
    affinity["nodeAffinity"] = c.some(hard, **{REQUIRED: {"nodeSelectorTerms": [node_term(c) for _ in range(c.one(1, 2))]}}) | c.some(
        0.25, **{PREFERRED: [{"weight": c.one(1, 30, 100), "preference": node_term(c)} for _ in range(2)]}
    )
    port = {"containerPort": 80, "hostPort": 80} | c.some(0.3, protocol="UDP", hostIP=c.one("127.0.0.1", "127.0.0.2"))
    init = [
        {"name": f"i{i}", "image": "i", "imagePullPolicy": "Never"} | resources(c) | c.some(0.5, restartPolicy="Always") | c.some(0.1, ports=[port])
        for i in range(c.one(0, 0, 0, 1, 2))
    ]
    spreads = list({(s["topologyKey"], s["whenUnsatisfiable"]): s for s in (spread(c) for _ in range(c.one(0, 0, 1, 2)))}.values())
    toleration = c.one({"operator": "Exists"}, {"key": "t", "value": c.one("1", "2")}, {"key": "u", "operator": "Exists", "effect": "NoSchedule"})
    spec = pod_spec(
        "v1",
        resources(c) | c.some(hard, ports=[port]),
        nodeSelector={"case": c.ns},
        affinity=affinity,
        initContainers=init,
        topologySpreadConstraints=spreads,
        **c.some(tolerations=[toleration]),
        **c.some(0.15, runtimeClassName="heavy"),
    )
    return with_needed_feature(c, with_pod_fields(c, spec))


def pod_labels(c: Case) -> Json:
    return {"app": c.one("a", "a", "b"), "rev": c.one("1", "2")}


def placed(c: Case, name: str) -> list[str | None]:
    return [side.cache[c.ns, "Pod"].get(name, {}).get("spec", {}).get("nodeName") for side in c.sides]


def expect(c: Case, name: str, any_node: bool = False) -> None:
    """Accepts another node for this pod if kube-scheduler scored it as high as its own choice."""

    def tie() -> bool:
        theirs = placed(c, name)[0]
        ours = placed(c, name)[-1]
        if not theirs or not ours or theirs == ours:
            return False
        scores = SCORES.of(c, name)
        if (line := f"scores {dict(scores)}".replace(c.ns, "NS")) not in c.log:
            c.log.append(line)
        return any_node or ours in scores and sum(scores[ours].values()) == sum(scores[theirs].values())

    c.is_tie = tie


def align(c: Case, name: str, meta: Json, spec: Json) -> Steps:
    """Removes a waiting pod. After a tie, puts the pod on the first of the best nodes on both sides, so that a seed can be repeated."""
    totals = {node: sum(plugins.values()) for node, plugins in SCORES.of(c, name).items()}
    node = placed(c, name)[0]
    best = sorted(n for n in totals if totals[n] == totals.get(node or ""))
    c.log.append(f"verdict {'unschedulable' if not node else 'tie' if len(best) > 1 else 'winner' if best else 'only'}")
    if not node or len(best) > 1 or c.is_tie():
        c.delete("Pod", name, gracePeriodSeconds=0)
        if node:
            c.create("Pod", name, meta, spec=spec | {"nodeName": (best or [node])[0]})
        yield


def placement(c: Case) -> Steps:
    for i in range(c.one(3, 4, 5)):
        add_node(c, i, small=False)
    yield
    for step in range(14):
        name = f"p{step}"
        meta = {"labels": pod_labels(c)}
        spec = random_pod(c, 0.15)
        expect(c, name)
        c.create("Pod", name, meta, spec=spec)
        yield
        yield from align(c, name, meta, spec)


def wakeup(c: Case) -> Steps:
    """Changes the cluster while a pod waits."""
    for i in range(2):
        add_node(c, i, small=True)
    yield
    for step in range(6):
        name = f"p{step}"
        meta = {"labels": pod_labels(c)}
        spec = random_pod(c, 0.3)
        expect(c, name)
        c.create("Pod", name, meta, spec=spec)
        yield
        for attempt in range(4):
            if placed(c, name)[0] or name not in c.names("Pod"):
                break
            node = c.one(*c.names("Node"))
            action = c.one("node", "labels", "untaint", "grow", "neighbour", "remove", "remove", "finish", "relabel", "terminate")
            if action == "node":
                add_node(c, len(c.names("Node")), small=True)
            elif action in ("labels", "untaint"):
                c.patch("Node", node, **{"metadata": {"labels": node_labels(c)}} if action == "labels" else {"spec": {"taints": None}})
            elif action == "grow":
                c.send("PATCH", "Node", node, {"status": {"allocatable": {"cpu": "9", "memory": "20Gi", "example.com/gpu": "4"}}}, MERGE, "/status")
            elif action == "neighbour":
                c.create("Pod", f"q{step}{attempt}", {"labels": pod_labels(c)}, spec=pod_spec(nodeName=node))
            else:
                for pod in c.pods(most=1):
                    if action == "relabel":
                        c.patch("Pod", pod, metadata={"labels": {"app": c.one("a", "b", "c")}})
                    else:
                        if action == "finish":
                            c.report(pod, "Succeeded")
                        else:
                            c.delete("Pod", pod, gracePeriodSeconds=3000 * (action == "terminate"))
            yield
        yield from align(c, name, meta, spec)


def preemption(c: Case) -> Steps:
    def start(name: str) -> None:
        c.report(name, "available", startTime=time.strftime("%FT%TZ", time.gmtime(1_600_000_000 + len(c.log))))

    for i in range(3):
        add_node(c, i, small=True)
    yield
    for i in range(8):  # One pod a step, so that pods start in the order of their binds.
        spec = pod_spec("v1", {"resources": {"requests": {"cpu": c.one("400m", "600m", "900m"), "memory": "1Gi"}}}, nodeName=f"{c.ns}-n{i % 3}")
        c.create("Pod", f"v{i}", {"labels": pod_labels(c)}, spec=spec | c.some(0.8, priorityClassName=c.one("p0", "p1", "p2", "p3")))
        start(f"v{i}")
        yield
    c.create("PodDisruptionBudget", "b", spec={"selector": {"matchLabels": {"app": c.one("a", "b", "c")}}, "minAvailable": c.one(1, 2, 4, 9)})
    yield
    for step in range(5):
        name = f"p{step}"
        meta = {"labels": pod_labels(c)}
        spec = random_pod(c, 0.15) | {"priorityClassName": c.one("p2", "p3", "p4", "p4", "polite"), "initContainers": []}
        spec["containers"][0]["resources"]["requests"]["cpu"] = c.one("1", "1400m", "1900m")
        expect(c, name)
        c.create("Pod", name, meta, spec=spec)
        yield
        while c.pods(terminating):
            c.log.append("verdict victim")
            c.reap(1)
            yield
        yield from align(c, name, meta, spec)
        if placed(c, name)[0]:
            start(name)
            yield


def storage(c: Case) -> Steps:
    """Pods with claims that bind late, to volumes that only some nodes reach."""
    for i in range(3):
        add_node(c, i, small=False)
    topology = [{"matchLabelExpressions": [{"key": f"{c.ns}/zone", "values": ["a", "b"]}]}]
    c.create("StorageClass", f"{c.ns}-a", provisioner="kubernetes.io/no-provisioner", volumeBindingMode="WaitForFirstConsumer", **c.some(allowedTopologies=topology))
    modes = ["ReadWriteOnce"] * 3 + ["ReadWriteOncePod"]
    for i in range(7):
        c.create(
            "PersistentVolume",
            f"{c.ns}-v{i}",
            spec=volume_spec(f"{c.ns}-v{i}", c.one(100, 200, 400) + i, f"{c.ns}-a", [c.one(*modes)])
            | c.some(0.7, nodeAffinity={"required": {"nodeSelectorTerms": [node_term(c)]}}),
        )
    for i in range(5):
        c.create("PersistentVolumeClaim", f"c{i}", spec=claim_spec(f"{c.one(50, 50, 150, 300) + i}Mi", f"{c.ns}-a", c.one(*modes)))
    yield
    for step in range(8):
        mounts = [{"name": f"c{i}", "persistentVolumeClaim": {"claimName": f"c{i}"}} for i in c.random.sample(range(5), c.one(1, 1, 2))]
        name = f"p{step}"
        spec = pod_spec("v1", resources(c), nodeSelector={"case": c.ns}, volumes=mounts)
        expect(c, name)
        c.create("Pod", name, spec=spec)
        yield
        if c.is_tie():
            c.ended_by = "the sides chose different nodes of the same score, which is a free choice"
            return
        yield from align(c, name, {}, spec)


def queue(c: Case) -> Steps:
    """Several pods wait at once, and room appears for some. They are alike, so their order and their nodes are free, and their number is not."""
    own = {"labelSelector": {"matchLabels": {"app": "a"}}, "topologyKey": c.one(HOST, f"{c.ns}/zone")}
    limit = c.one({}, {}, {"affinity": {"podAntiAffinity": {REQUIRED: [own]}}})
    container = {"resources": {"requests": {"cpu": c.one("700m", "1", "1500m")}}} | c.some(0.25, ports=[{"containerPort": 80, "hostPort": 80}])
    pod = {"metadata": {"labels": {"app": "a", "anywhere": "yes"}}, "spec": pod_spec("v1", container, nodeSelector={"case": c.ns}, priorityClassName="p2", **limit)}
    c.create("ReplicaSet", "a", spec={"selector": own["labelSelector"], "template": pod, "replicas": c.one(4, 7)})
    yield
    for step in range(10):
        action = c.one("node", "node", "untaint", "scale", "blocker", "reap")
        if action == "node" or not c.names("Node"):
            c.node(f"n{step}", {f"{c.ns}/zone": c.one("a", "b", "c")}, {"taints": taints(c)}, {"cpu": c.one("2", "3")})
        elif action == "untaint":
            c.patch("Node", c.one(*c.names("Node")), spec={"taints": None})
        elif action == "scale":
            c.patch("ReplicaSet", "a", spec={"replicas": c.objects("ReplicaSet")[0]["spec"]["replicas"] + c.one(1, 3)})
        elif action == "blocker":
            # A pod that cannot be preempted has a new node first.
            node = c.node(f"n{step}", {f"{c.ns}/zone": "d"}, {"taints": [{"key": "t", "effect": "NoSchedule"}]}, {"cpu": "3"})
            c.create("Pod", f"b{step}", spec=pod_spec("v1", {"resources": {"requests": {"cpu": "2"}}}, nodeName=node, priorityClassName="p4"))
            yield
            c.patch("Node", node, spec={"taints": None})
        else:
            for blocker in c.pods(lambda it: it["metadata"]["name"].startswith("b"), 1):
                c.delete("Pod", blocker, gracePeriodSeconds=0)
        yield
