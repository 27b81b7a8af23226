"""The pods and volumes of the cases."""

from pathlib import Path

from outages import programs
from outages.application import Json, named, probe, python_pod, workload
from outages.machines import Node

# A container's first process ignores SIGTERM unless it has a handler.
IDLE = "trap exit TERM; sleep 1000000 & wait"


def on(node: Node) -> Json:
    return {"nodeSelector": {"kubernetes.io/hostname": node.name}}


def claim(name: str, mode: str = "ReadWriteOnce", **spec: object) -> Json:
    return named("v1", "PersistentVolumeClaim", name, spec={"accessModes": [mode], "resources": {"requests": {"storage": "1Gi"}}, **spec})


def claim_volume(name: str) -> Json:
    return {"persistentVolumeClaim": {"claimName": name}}


def host_volume(path: Path) -> Json:
    return {"hostPath": {"path": str(path)}}


def shell_pod(node: Node, name: str, script: str, grace_s: int, volumes: dict[str, Json] | None = None, **container: object) -> Json:
    """Each volume is mounted at /NAME. `shell_pattern(name)` matches the container's process."""
    volumes = volumes or {}
    container |= {
        "name": "main",
        "image": "reckon.local/box:1",
        "command": ["sh", "-c", script, f"shell-of-{name}"],
        "volumeMounts": [{"name": volume, "mountPath": f"/{volume}"} for volume in volumes],
    }
    return {
        "containers": [container],
        "volumes": [{"name": volume, **source} for volume, source in volumes.items()],
        "terminationGracePeriodSeconds": grace_s,
        **on(node),
    }


def shell_pattern(name: str) -> str:
    return f"sh -c .* shell-of-{name}"


def web_deployment(folder: Path, node: Node, name: str, **container: object) -> Json:
    """One replica, whose rollout loses no request."""
    pod = python_pod(folder, "web", readinessProbe=probe(programs.WEB_PORT), lifecycle={"preStop": {"sleep": {"seconds": 5}}}, **container)
    return workload("Deployment", name, pod | on(node), strategy={"rollingUpdate": {"maxUnavailable": 0}})
