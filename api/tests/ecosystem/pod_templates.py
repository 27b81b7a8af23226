"""Starts each pod template of the projects in a namespace of its own: pod_templates.py MANIFESTS SCRATCH [NAME-REGEX]

Volumes, mounts, variables, ports, limits and security settings stay. What depends on the real image, on other objects or on the choice of a
node gets a stand-in. Those that do not start must be exactly the ones in pod_templates.txt.
"""

import json
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from documents import Json, parse, read

KINDS = {"Pod", "PodTemplate", "Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job", "CronJob"}
PLACEMENT = ["nodeName", "nodeSelector", "affinity", "topologySpreadConstraints", "schedulerName", "schedulingGates", "priorityClassName"]
OF_THE_PROGRAM = ["args", "livenessProbe", "readinessProbe", "startupProbe", "lifecycle"]
# These must be the real ones. Any other path of the host is replaced.
NODE_PATHS = ("/dev", "/var/lib/kubelet", "/etc/cni/net.d", "/var/log/pods", "/var/log/containers")
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
START_SECONDS = 90
AT_ONCE = 6


def nested(value: Any) -> Iterator[Json]:
    if isinstance(value, dict):
        yield value
        value = list(value.values())
    for inner in value if isinstance(value, list) else []:
        yield from nested(inner)


def workloads(projects: Path) -> Iterator[tuple[str, Json]]:
    for project in sorted(filter(Path.is_dir, projects.iterdir())):
        objects = [one for file in sorted(project.glob("[0-9]*.yaml*")) for one in read(file)]
        if (project / "chart").is_dir():
            values = [f"--values={file}" for file in project.glob("values.yaml")]
            objects += parse(subprocess.check_output(["helm", "template", project.name, project / "chart", "--kube-version=1.36.0", *values]))
        yield from ((f"{project.name}/{one['metadata']['name']}", one) for one in objects if one["kind"] in KINDS)


def replace_programs(spec: Json) -> None:
    for key in ("initContainers", "containers"):
        for container in spec.get(key) or []:
            ends = key == "initContainers" and container.get("restartPolicy") != "Always"
            container |= {"image": "reckon.local/stand-in:1", "imagePullPolicy": "Never", "command": ["/bin/sleep", "0" if ends else "999"]}
            container |= dict.fromkeys(OF_THE_PROGRAM)
            resources = container["resources"] = container.get("resources") or {}
            resources["requests"] = (resources.get("requests") or {}) | {"cpu": "1m", "memory": "1Mi"}


def replace_host_path(source: Json, scratch: Path) -> None:
    if not source["path"].startswith(NODE_PATHS):
        path = scratch / source["path"].lstrip("/")
        (path.parent if source.get("type") != "Directory" else path).mkdir(parents=True, exist_ok=True)
        if source.get("type") == "File":
            path.touch()
        source["path"] = str(path)


def stand_ins(spec: Json, scratch: Path) -> dict[tuple[str, str], Json]:
    """The objects that the spec refers to, by kind and name."""
    found: dict[tuple[str, str], Json] = {("ServiceAccount", spec.get("serviceAccountName") or spec.get("serviceAccount") or "default"): {}}
    parts = list(nested(spec))
    for part in parts:
        for key, source in part.items():
            if match := re.fullmatch("(configMap|secret)(Ref|KeyRef)?", key):
                kind, field = ("Secret", "stringData") if match[1] == "secret" else ("ConfigMap", "data")
                keys = [one["key"] for one in nested(source) if "key" in one]
                keys += [one["subPath"] for one in parts if one.get("subPath") and one["name"] == part.get("name") and "/" not in one["subPath"]]
                found.setdefault((kind, source.get("name") or source["secretName"]), {field: {}})[field].update(dict.fromkeys(keys, "a"))
            elif key == "claimName":
                found["PersistentVolumeClaim", source] = {"spec": CLAIM}
            elif key == "volumeClaimTemplate":
                source["spec"] = CLAIM
            elif key == "hostPath":
                replace_host_path(source, scratch)
    return found


def objects_of(workload: Json, scratch: Path) -> list[Json]:
    template = next(part for part in nested(workload) if "containers" in part.get("spec", {}))
    spec = template["spec"] | dict.fromkeys(PLACEMENT) | {"terminationGracePeriodSeconds": 0}
    claims = [claim["metadata"]["name"] for claim in workload.get("spec", {}).get("volumeClaimTemplates", [])]
    spec["volumes"] = (spec.get("volumes") or []) + [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims]
    replace_programs(spec)
    others = [{"kind": kind, "metadata": {"name": name}} | body for (kind, name), body in stand_ins(spec, scratch).items()]
    metadata = {key: (template.get("metadata") or {}).get(key) for key in ("labels", "annotations")}
    return [*others, {"kind": "Pod", "metadata": metadata | {"name": "pod"}, "spec": spec}]


def start(namespace: str, workload: Json, scratch: Path, expected: str | None) -> str:
    """Returns why the pod does not start, or nothing."""

    def kubectl(*arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(["kubectl", "-n", namespace, *arguments], input=text, text=True, capture_output=True, check=False)

    objects = [{"kind": "Namespace", "metadata": {"name": namespace}}, *objects_of(workload, scratch / namespace)]
    applied = kubectl("apply", "--server-side", "--validate=false", "-f", "-", text="".join(json.dumps(one | {"apiVersion": "v1"}) for one in objects))
    why, deadline = applied.stderr, time.monotonic() + START_SECONDS
    while applied.returncode == 0 and time.monotonic() < deadline:
        if kubectl("wait", "--for=condition=ContainersReady", "--timeout=10s", "pod/pod").returncode == 0:
            why = ""
            break
        why = "not ready: " + kubectl("get", "events", "--field-selector=type=Warning", "-o", "jsonpath={..message}").stdout
        if expected and expected in why:
            break
    kubectl("delete", "namespace", namespace, "--wait=false")
    return why


def main() -> None:
    lines = Path(__file__).with_suffix(".txt").read_text().splitlines()
    known = dict(line.split(": ", 1) for line in lines if line and not line.startswith("#"))
    chosen = [(name, one) for name, one in workloads(Path(sys.argv[1])) if re.search("".join(sys.argv[3:]), name)]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        runs = [(name, pool.submit(start, f"t{index}", one, Path(sys.argv[2]), known.get(name))) for index, (name, one) in enumerate(chosen)]
    failed = [(name, run.result()) for name, run in runs if run.result()]
    wrong = [f"{name}: {why}" for name, why in failed if name not in known or known[name] not in why]
    wrong += [f"{name} starts, but is listed" for name in known.keys() & dict(chosen).keys() - dict(failed).keys()]
    print(*wrong, f"{len(chosen) - len(failed)} of {len(chosen)} pod templates start", sep="\n")
    sys.exit(bool(wrong) or not chosen)


if __name__ == "__main__":
    main()
