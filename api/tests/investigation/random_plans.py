#!/usr/bin/env python3
"""Plans random changes, makes them on simulated nodes, and compares the counts: random_plans.py RECKON SEED CHANGES.

It runs under launcher.py, with four simulated nodes. All pods ask for the same CPU, so the counts of pods do not depend on ties.
"""
import collections
import json
import random
import subprocess
import sys
import time
from typing import Any

RECKON, SEED, CHANGES = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
NODES = [f"simulated-{number}" for number in range(1, 5)]
# Longer than a simulated node takes to start or stop a pod.
QUIET_S = 1.5
draw = random.Random(SEED)
Json = dict[str, Any]


def run(line: str, given: Any = None, codes: tuple[int, ...] = (0,)) -> str:
    done = subprocess.run(line.split(), input=json.dumps(given), capture_output=True, text=True, check=False)
    assert done.returncode in codes, f"{line}: {done.stdout}{done.stderr}"
    return done.stdout


def listed(path: str) -> list[Json]:
    return list(json.loads(run(f"kubectl get --raw {path}"))["items"])


def revision() -> int:
    return int(json.loads(run("kubectl get --raw /reckon/v1/revision"))["revision"])


def settled_pods() -> list[Json]:
    deadline, last = time.monotonic() + 180, None
    while True:
        pods = listed("/api/v1/pods")
        is_busy = any("deletionTimestamp" in pod["metadata"] or ("nodeName" in pod["spec"] and pod["status"]["phase"] != "Running") for pod in pods)
        if pods == last and not is_busy:
            return pods
        assert time.monotonic() < deadline, "the cluster does not settle"
        last = pods
        time.sleep(0.2 if is_busy else QUIET_S)


def state() -> dict[str, set[str]]:
    pods, endpoints = settled_pods(), listed("/api/v1/endpoints")
    sets = listed("/apis/apps/v1/replicasets")
    return {
        "pods": {pod["metadata"]["uid"] for pod in pods},
        "bound": {pod["metadata"]["uid"] for pod in pods if "nodeName" in pod["spec"]},
        "serving": {it["metadata"]["name"] for it in endpoints if any("addresses" in subset for subset in it.get("subsets", []))},
        "refused": {it["metadata"]["uid"] for it in sets if it["status"].get("conditions")},
    }


def workload(kind: str, name: str, replicas: int, namespace: str = "default", **pod: Any) -> Json:
    container: Json = {"name": "main", "image": f"example.com/{name}:{draw.randrange(2)}"}
    if kind != "DaemonSet":
        container["resources"] = {"requests": {"cpu": "4"}}
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container], **pod}}
    spec = {"selector": {"matchLabels": {"app": name}}, "template": template} | ({} if kind == "DaemonSet" else {"replicas": replicas})
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name, "namespace": namespace}, "spec": spec}


class Trial:
    """Counts the changes, and adds up what they did."""

    def __init__(self) -> None:
        self.before, self.done = state(), 0
        self.totals: collections.Counter[str] = collections.Counter()

    def compare(self, flags: str, command: str, given: Any = None, drained: str = "") -> None:
        plan, start = json.loads(run(f"{RECKON} plan -o json {flags}", given, (0, 4))), revision()
        run(f"kubectl {command}", given, (0, 1) if drained else (0,))
        before, after = self.before, state()
        deletions = listed(f"/reckon/v1/changes?resource=pods&verb=delete&user=default-scheduler&since={start + 1}")
        left = listed(f"/api/v1/pods?fieldSelector=spec.nodeName={drained}&labelSelector=app!=agent") if drained else []
        real = {
            "stopped": len(before["pods"] - after["pods"]),
            "started": len(after["bound"] - before["bound"]),
            "pending": len(after["pods"] - after["bound"] - before["pods"]),
            "preempted": len({change["uid"] for change in deletions} & before["pods"]),
            "refused": len(after["refused"] - before["refused"]),
            "noEndpoints": len(before["serving"] - after["serving"]),
            "blocked": len(left),
        }
        self.before, self.done = after, self.done + 1
        self.totals.update(real)
        print(self.done, flags, given["metadata"]["name"] if given else "", {name: count for name, count in real.items() if count}, flush=True)
        assert {name: plan["counts"][name] for name in real} == real, f"seed {SEED}: {given}: planned {plan}"

    def apply(self, manifest: Json) -> None:
        self.compare("--force-conflicts -f -", "apply --server-side --force-conflicts -f -", manifest)

    def delete(self, name: str) -> None:
        self.compare(f"--delete {name}", f"delete {name}")

    def unplanned(self, command: str) -> None:
        run(f"kubectl {command}")
        self.before = state()

    def edit(self) -> None:
        kind, name = draw.choice([("Deployment", "web"), ("Deployment", "cart"), ("StatefulSet", "db"), ("DaemonSet", "agent")])
        self.apply(workload(kind, name, draw.randrange(5)))

    def remove(self) -> None:
        names = run("kubectl get pods,deployments,statefulsets,daemonsets -o name").split()
        share = draw.random()
        if names:
            self.delete(names[int(share * len(names))])

    def drain(self) -> None:
        node, is_strict = draw.choice(NODES), draw.random() < 0.5
        self.apply(workload("Deployment", "web", 4))
        self.unplanned(f"create pdb web --selector app=web --max-unavailable {0 if is_strict else 1}")
        self.compare(f"--drain {node}", f"drain {node} --ignore-daemonsets --timeout {4 if is_strict else 90}s", drained=node)
        run("kubectl delete pdb web")
        self.unplanned(f"uncordon {node}")

    def crowd(self) -> None:
        self.apply(workload("Deployment", "filler", draw.randrange(32, 38), priorityClassName="low"))
        self.apply(workload("Deployment", "urgent", draw.randrange(1, 5)))
        self.delete("deployment/urgent")
        self.delete("deployment/filler")

    def exceed(self) -> None:
        self.apply(workload("Deployment", "limited", draw.randrange(3, 6), "small"))
        self.delete("deployment/limited -n small")

    def misplace(self) -> None:
        self.apply(workload("Deployment", "cart", 4))
        self.apply(workload("Deployment", "cart", 4, nodeSelector={"disk": "none"}))
        self.delete("deployment/cart")


def main() -> None:
    for line in ["priorityclass low --value -10", "namespace small", "quota pods -n small --hard pods=2"]:
        run(f"kubectl create {line}")
    for name in ["web", "cart", "db"]:
        run(f"kubectl create service clusterip {name} --tcp 80")
    trial = Trial()
    while trial.done < CHANGES:
        draw.choices([trial.edit, trial.remove, trial.drain, trial.crowd, trial.exceed, trial.misplace], [8, 3, 2, 1, 1, 1])[0]()
    print(f"{trial.done} plans were right: {dict(trial.totals)}")
    assert all(trial.totals.values()), "a kind of effect never occurred"


if __name__ == "__main__":
    main()
