"""Makes Reckon misbehave in four ways, each of which the judge must notice."""

from collections.abc import Callable
from dataclasses import dataclass

from cluster import MERGE, Cluster
from control_planes import SCHEDULER_CONFIGURATIONS, scheduler_configuration
from invariants.limits import ordinal, wanted_ordinals
from invariants.retained_claims import deletes
from record import Record, State

POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolic"
MUTATING_POLICIES = "/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolic"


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
    side.require("PATCH", f"{SCHEDULER_CONFIGURATIONS}/default", scheduler_configuration(side.peer_minor, "TaintToleration"), MERGE)


def delete_retained_claims(side: Cluster) -> None:
    """Every StatefulSet gets the retention policy Delete, whatever the case sends."""
    rule = {"apiGroups": ["apps"], "apiVersions": ["*"], "operations": ["CREATE", "UPDATE"], "resources": ["statefulsets"]}
    patch = "[JSONPatch{op: 'add', path: '/spec/persistentVolumeClaimRetentionPolicy', value: {'whenDeleted': 'Delete', 'whenScaled': 'Delete'}}]"
    mutation = {"patchType": "JSONPatch", "jsonPatch": {"expression": patch}}
    spec = {"matchConstraints": {"resourceRules": [rule]}, "mutations": [mutation], "reinvocationPolicy": "Never"}
    side.require("POST", f"{MUTATING_POLICIES}ies", {"metadata": {"name": "claims"}, "spec": spec})
    side.require("POST", f"{MUTATING_POLICIES}ybindings", {"metadata": {"name": "claims"}, "spec": {"policyName": "claims"}})


def can_show_lost_claims(record: Record) -> bool:
    """Whether the case had a pod whose claim the policy Delete would have given an owner, and its own policy would not. It reads no claim."""
    state = State(record)
    for _ in state.replay():
        for stateful_set in state.all("StatefulSet"):
            spec = state.spec(stateful_set)
            for pod in state.pods_of(stateful_set):
                if not deletes(spec, "whenDeleted" if ordinal(pod) in wanted_ordinals(spec) else "whenScaled"):
                    return True
    return False


FAULTS = [
    Fault("the scheduler ignores taints", ignore_taints, "placement"),
    Fault("the garbage collector deletes nothing", lambda side: deny(side, "a", "DELETE", "configmaps", "garbage-collector"), "garbage"),
    Fault("a ReplicaSet keeps its surplus pods", lambda side: deny(side, "b", "DELETE", "pods", "replicaset-controller"), "replicaset"),
]
