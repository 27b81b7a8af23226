"""Makes Reckon misbehave in three ways, each of which the judge must notice."""

from collections.abc import Callable
from dataclasses import dataclass

from cluster import MERGE, Cluster
from control_planes import SCHEDULER_CONFIGURATIONS, scheduler_configuration

POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolic"


@dataclass(frozen=True)
class Fault:
    name: str
    inject: Callable[[Cluster], None]
    family: str


def deny(side: Cluster, name: str, operation: str, resource: str, user: str) -> None:
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": [operation], "resources": [resource]}
    spec = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": f"!request.userInfo.username.endsWith('{user}')"}]}
    side.require("POST", f"{POLICIES}ies", {"metadata": {"name": name}, "spec": spec})
    side.require("POST", f"{POLICIES}ybindings", {"metadata": {"name": name}, "spec": {"policyName": name, "validationActions": ["Deny"]}})


def ignore_taints(side: Cluster) -> None:
    side.require("PATCH", f"{SCHEDULER_CONFIGURATIONS}/default", scheduler_configuration("TaintToleration"), MERGE)


FAULTS = [
    Fault("the scheduler ignores taints", ignore_taints, "placement"),
    Fault("the garbage collector deletes nothing", lambda side: deny(side, "a", "DELETE", "configmaps", "garbage-collector"), "garbage"),
    Fault("a ReplicaSet keeps its surplus pods", lambda side: deny(side, "b", "DELETE", "pods", "replicaset-controller"), "replicaset"),
]
