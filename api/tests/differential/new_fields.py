"""Draws the fields of pods and nodes that only a recent Kubernetes has. Beside an older peer it draws nothing."""

from case import Case
from cluster import Json

RESTART_ALL = "RestartAllContainersOnContainerExits"
DECLARED_FEATURES_SINCE = 36
# Pod-level resources are older, but their defaults changed until then.
POD_FIELDS_SINCE = 38


def with_pod_fields(c: Case, spec: Json) -> Json:
    """For a pod, or a template whose containers the case does not replace."""
    if c.peer_minor < POD_FIELDS_SINCE:
        return spec

    http = {"httpGet": {"port": 80} | c.some(0.5, protocol=c.one("HTTP1", "HTTP2"))}
    grpc = {"grpc": {"port": 80} | c.some(0.5, mode=c.one("Plaintext", "TLS"))}
    container = c.some(0.3, readinessProbe=c.one(http, grpc), lifecycle={"stopSignal": c.one("SIGINT", "SIGUSR1")} | c.some(preStop=http))

    file = {"path": "name", "fieldRef": {"fieldPath": "metadata.name"}} | c.some(user=1001)
    sources = [{"emptyDir": {"mode": c.one(0o700, 0o1777)}}, {"downwardAPI": {"items": [file]} | c.some(defaultUser=1000)}]
    volumes = [{"name": f"new{i}"} | source for i, source in enumerate(sources) if c.random.random() < 0.3]

    requests = c.some(0.6, cpu=c.one("1500m", "2"), memory=c.one("2Gi", "3Gi"))
    limits = c.some(0.6, cpu=c.one("2", "3"), memory="3Gi")
    pod = c.some(0.3, resources={"requests": requests, "limits": limits})
    first, *others = spec["containers"]
    return spec | pod | {"os": {"name": "linux"}, "containers": [first | container, *others], "volumes": spec.get("volumes", []) + volumes}


def with_needed_feature(c: Case, spec: Json) -> Json:
    """Some pods fit only on a node that declares a feature."""
    if c.peer_minor < DECLARED_FEATURES_SINCE:
        return spec

    rule = {"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [1]}}
    needs = c.one({"restartPolicy": "Never", "restartPolicyRules": [rule]}, *[{}] * 7)
    first, *others = spec["containers"]
    return spec | {"containers": [first | needs, *others]}


def node_status(c: Case) -> Json:
    return c.some(0.6, declaredFeatures=[RESTART_ALL]) if c.peer_minor >= DECLARED_FEATURES_SINCE else {}
