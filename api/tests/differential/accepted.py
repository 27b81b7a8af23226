"""The one table of accepted differences. Only a difference of version, a race or a harmless one may enter it.

A difference that settles by itself or lies in a message's text needs no row, and no row excuses a breach of an invariant.
"""

import enum
import json
import re
from collections.abc import Callable
from dataclasses import dataclass

from case import Case
from cluster import Json
from views import condition, identity


class Why(enum.Enum):
    RACE = "Kubernetes' own result depends on the order of its writes"
    HARMLESS = "documented, and harmless"


@dataclass(frozen=True)
class Since:
    """Kubernetes does as Reckon from this minor version on, so the row applies only to an older peer."""

    minor: int


@dataclass(frozen=True)
class Accepted:
    families: str
    # A pattern for the start of `PATH: KUBERNETES -> RECKON`, with both values as JSON.
    difference: str
    why: Why | Since
    reason: str
    # A pattern for the differences that follow from it. The case then ends, because its further steps would not correspond.
    consequences: str = ""
    when: Callable[[Case], bool] | None = None
    # A field that only Reckon adds, and that changes no later answer. A case of requests goes on after it.
    is_inert: bool = False

    def applies(self, family: str, peer_minor: int) -> bool:
        is_fixed = isinstance(self.why, Since) and peer_minor >= self.why.minor
        return family in self.families.split() and not is_fixed


def has_unavailable_pod(c: Case) -> bool:
    pods = c.objects("Pod")
    return len(pods) != c.objects("StatefulSet")[0]["spec"]["replicas"] or not all(identity(pod).endswith("available") for pod in pods)


def retains_claim_without_pod(c: Case) -> bool:
    retains = any(it["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Retain" for it in c.objects("StatefulSet"))
    return retains and any(claim.partition("-")[2] not in c.names("Pod") for claim in c.names("PersistentVolumeClaim"))


def took_reserved_volume(c: Case) -> bool:
    bound = [volume for volume in c.objects("PersistentVolume", -1) if volume["status"]["phase"] == "Bound"]
    return any("pv.kubernetes.io/bound-by-controller" not in volume["metadata"].get("annotations", {}) for volume in bound)


def is_paused_without_history(c: Case) -> bool:
    return any(it["spec"].get("paused") and it["spec"]["revisionHistoryLimit"] == 0 for it in c.objects("Deployment"))


def fell_below_minimum_by_scaling(c: Case) -> bool:
    """Whether the last step scaled the Deployment, and only Kubernetes now lacks its minimum of available pods."""
    states = [condition(it, "Available").get("status") for side in (0, -1) for it in c.objects("Deployment", side)]
    return '"replicas"' in c.log[-1] and states == ["False", "True"]


def was_adopted(c: Case) -> bool:
    return any('"Orphan"' in line for line in c.log)


def adopted_another_current_revision(c: Case) -> bool:
    """Whether the sides' sets name different current revisions, and Reckon keeps as many unused ones as the limit allows."""
    current = []
    for side in (0, -1):
        names = {it["status"].get("currentRevision") for it in c.objects("StatefulSet", side)}
        current.append([identity(it) for it in c.objects("ControllerRevision", side) if it["metadata"]["name"] in names])
    if not was_adopted(c) or current[0] == current[1] or not current[1]:
        return False
    ours = c.objects("StatefulSet", -1)[0]
    used = {pod["metadata"]["labels"].get("controller-revision-hash") for pod in c.objects("Pod", -1)}
    used |= {ours["status"]["currentRevision"], ours["status"]["updateRevision"]}
    unused = [it for it in c.objects("ControllerRevision", -1) if it["metadata"]["name"] not in used]
    return bool(len(unused) == ours["spec"]["revisionHistoryLimit"])


def keeps_few_revisions(c: Case) -> bool:
    return any(it["spec"]["revisionHistoryLimit"] < len(c.objects("ControllerRevision", -1)) for it in c.objects("DaemonSet"))


def has_alternative_for_all_devices(c: Case) -> bool:
    waiting = [claim for claim in c.objects("ResourceClaim") if "allocation" not in claim.get("status", {})]
    requests = [request for claim in waiting for request in claim["spec"]["devices"]["requests"]]
    return any(option["allocationMode"] == "All" for request in requests for option in request.get("firstAvailable", []))


def mixes_alternatives(c: Case) -> bool:
    """Whether Kubernetes has allocated devices for two alternatives of one request."""
    for claim in c.objects("ResourceClaim"):
        results = claim.get("status", {}).get("allocation", {}).get("devices", {}).get("results", [])
        alternatives = {result["request"] for result in results}
        if len({name.partition("/")[0] for name in alternatives}) < len(alternatives):
            return True
    return False


def waits_for_ineligible_node(c: Case) -> bool:
    """Whether a terminating daemon pod is on a node that its set no longer selects or tolerates."""
    wanted = [it["spec"]["template"]["spec"].get("nodeSelector", {}).items() for it in c.objects("DaemonSet")]
    leaving = {pod["spec"].get("nodeName") for pod in c.objects("Pod") if "deletionTimestamp" in pod["metadata"]}
    nodes = [node for node in c.objects("Node") if node["metadata"]["name"] in leaving]
    return any(node["spec"].get("taints") or not selector <= node["metadata"]["labels"].items() for node in nodes for selector in wanted)


def is_parallel(c: Case) -> bool:
    return any(it["spec"]["podManagementPolicy"] == "Parallel" for it in c.objects("StatefulSet"))


def has_unavailable_pod_below_partition(c: Case) -> bool:
    spec = c.objects("StatefulSet")[0]["spec"]
    start = spec.get("ordinals", {}).get("start", 0)
    partition = spec["updateStrategy"].get("rollingUpdate", {}).get("partition", 0)
    available = {pod["metadata"]["name"] for pod in c.objects("Pod") if identity(pod).endswith("available")}
    return any(f"a-{ordinal}" not in available for ordinal in range(start, start + partition))


def follows_foreground_deletion(word: str) -> Callable[[Case], bool]:
    return lambda c: word in "".join(c.log).partition('"Foreground"')[2]


DEPLOYMENTS = "deployment proportional rollback"
WITH_CLAIMS = "statefulset quota volumes provisioning storage"
REQUESTS = "create update managers kubectl custom sweep"
TABLE = [
    Accepted("job cronjob", r"Job\.status\.startTime:", Since(36), "suspending a Job clears it"),
    Accepted(
        "job",
        r'Job\.status\.conditions\.FailureTarget: "True PodFailurePolicy" -> null',
        Why.HARMLESS,
        "a pod that its own Job has deleted does not fail that Job",
        r"Job|Pod",
        lambda c: any("terminating reports Failed" in line for line in c.log),
    ),
    Accepted(
        "devices",
        r'Pod\.unscheduled: "SchedulerError" -> "Unschedulable"',
        Why.HARMLESS,
        "a request for all devices that a constraint rules out makes the pod unschedulable, and is no error",
    ),
    Accepted(
        "devices",
        r"Pod<\w+ v1 n\d Pending>: null -> ",
        Why.HARMLESS,
        "the search goes on where Kubernetes gives up, if an alternative needs all of its devices",
        r"Pod<|ResourceClaim",
        has_alternative_for_all_devices,
    ),
    Accepted(
        "devices pools",
        r"ResourceClaim\.status\.allocation\.devices\.results:",
        Why.HARMLESS,
        "a request gets the devices of one alternative, where Kubernetes keeps a device of one that failed",
        r"Pod<|ResourceClaim",
        mixes_alternatives,
    ),
    Accepted("provisioning", r"Pod\.nominated: null ->", Since(35), "a pod that waits for its volume names its node"),
    Accepted("daemonset", r"Pod\.disruption:", Why.RACE, "two controllers race to delete a pod from a tainted node"),
    Accepted(
        DEPLOYMENTS,
        r'Deployment\.status\.conditions\.Progressing: "True NewReplicaSetAvailable" -> "(True ReplicaSetUpdated|False ProgressDeadlineExceeded)"',
        Why.RACE,
        "Kubernetes misses the start of a rollback if it never counts old and new pods together",
        when=lambda c: any(it["status"].get("availableReplicas", 0) < it["spec"]["replicas"] for it in c.objects("Deployment")),
    ),
    Accepted(
        "deployment",
        r"ReplicaSet<\w+>: null ->",
        Why.RACE,
        "with revisionHistoryLimit 0, Kubernetes deletes the ReplicaSet that it has just scaled up for a pause",
        r"Deployment|ReplicaSet|Pod",
        is_paused_without_history,
    ),
    Accepted(
        DEPLOYMENTS,
        r"Pod<\w+ n Running available terminating>: \[",
        Why.RACE,
        "after scaling during a rollout, Kubernetes counts a pod that it has just deleted as available, and falls below its minimum",
        r"Deployment\.status|ReplicaSet|Pod<",
        fell_below_minimum_by_scaling,
    ),
    Accepted(DEPLOYMENTS, r"ReplicaSet\.annotations\.deployment\.kubernetes\.io/(max|desired)-replicas:", Why.HARMLESS, "they are updated sooner"),
    Accepted("statefulset", r"StatefulSet\.(rolling|status\.currentReplicas):", Why.HARMLESS, "an adopting set takes its revision from its lowest pod", when=was_adopted),
    Accepted(
        "statefulset",
        r"Pod<\d+ \w+ n Pending>: \[.*\] -> null",
        Why.HARMLESS,
        "an adopting set creates a pod that its rollout has not reached from the revision of its lowest pod",
        r"Pod<\d+ \w+ n Pending>|StatefulSet\.status|ControllerRevision<",
        was_adopted,
    ),
    Accepted(
        "statefulset",
        r"ControllerRevision<\w+>: \[.*\] -> null",
        Why.HARMLESS,
        "an adopting set's current revision is its lowest pod's, so another revision counts against the limit",
        r"ControllerRevision<",
        adopted_another_current_revision,
    ),
    Accepted(
        "statefulset",
        r"Pod<\d+ \w+ n Pending>: null ->",
        Why.HARMLESS,
        "a terminating pod that a set could not adopt does not keep it from creating the others",
        r"StatefulSet\.status|PersistentVolumeClaim<",
        lambda c: was_adopted(c) and is_parallel(c) and any("deletionTimestamp" in pod["metadata"] for pod in c.objects("Pod")),
    ),
    Accepted(
        "statefulset",
        r"Pod<\d+ \w+ n (Pending|Running|Running ready) terminating>: null ->",
        Since(37),
        "with Parallel, an outdated pod that is unavailable is replaced whatever maxUnavailable is, as since kubernetes#137666",
        r"StatefulSet\.status|Pod<",
        is_parallel,
    ),
    Accepted(
        "statefulset",
        r"Pod<\d+ \w+ n Running available terminating>: \[.*\] -> null",
        Why.HARMLESS,
        "with Parallel, an unavailable pod below the partition counts against maxUnavailable",
        r"StatefulSet\.status|Pod<",
        lambda c: is_parallel(c) and has_unavailable_pod_below_partition(c),
    ),
    Accepted(
        "statefulset",
        r"StatefulSet\.rolling: true -> null",
        Since(37),
        "with OnDelete, the current revision follows once all pods are updated",
        r"StatefulSet\.status\.currentReplicas|ControllerRevision<",
        lambda c: any(it["spec"]["updateStrategy"]["type"] == "OnDelete" for it in c.objects("StatefulSet")),
    ),
    Accepted(
        "statefulset",
        r"ControllerRevision<\w+>: \[.*\] -> null",
        Why.RACE,
        "Kubernetes creates the revision of a set in foreground deletion again",
        when=lambda c: any("deletionTimestamp" in it["metadata"] for it in c.objects("StatefulSet")),
    ),
    Accepted("daemonset", r"ControllerRevision<\w+>: null ->", Why.HARMLESS, "revisions in use do not count against the limit", r"ControllerRevision<", keeps_few_revisions),
    Accepted(
        "garbage",
        r"ConfigMap(<\w+>: \[.*\] -> null|\.deleting: null -> true)",
        Why.HARMLESS,
        "an object that is given to an owner in foreground deletion goes at once, and not after that owner",
        r"ConfigMap",
        follows_foreground_deletion("ownerReferences"),
    ),
    Accepted(
        "garbage",
        r"ConfigMap(<\w+>: null -> .*foregroundDeletion|\.owners\.blockOwnerDeletion: null -> true)",
        Why.RACE,
        "Kubernetes takes an earlier foreground deletion of a dependent for a cycle, and stops waiting for it",
        r"ConfigMap",
        follows_foreground_deletion('"Foreground"'),
    ),
    Accepted("provisioning", r'Pod\.unscheduled: (null|"SchedulerError") -> "Unschedulable"', Why.RACE, "the scheduler may see a pod before its ephemeral claim"),
    Accepted(
        DEPLOYMENTS,
        r'Deployment\.status\.conditions\.Progressing: "(Unknown DeploymentResumed" -> "True ReplicaSetUpdated|True ReplicaSetUpdated" -> "True NewReplicaSetAvailable)"',
        Why.RACE,
        "the reason depends on which counts Kubernetes sees between two writes",
        when=lambda c: any("deletionTimestamp" in pod["metadata"] for pod in c.objects("Pod")),
    ),
    Accepted(
        DEPLOYMENTS,
        r'Deployment\.status\.conditions\.Progressing: "True ReplicaSetUpdated" -> "Unknown DeploymentResumed"',
        Why.RACE,
        "Kubernetes takes it for progress if it counts pods between a deletion and its replacement",
        r"Deployment\.status\.conditions\.Progressing",
        lambda c: c.log[-1].startswith("DELETE Pod"),
    ),
    Accepted(
        "volumes",
        r'PersistentVolumeClaim\.status\.phase: "Lost" -> "Bound"',
        Why.RACE,
        "Kubernetes lets a terminating volume go before it binds it to its claim again",
        r"PersistentVolume",
        lambda c: any('"claimRef": null' in line for line in c.log),
    ),
    Accepted("statefulset", r"PersistentVolumeClaim\.owners", Why.HARMLESS, "a new retention of claims applies at once", r"PersistentVolumeClaim", has_unavailable_pod),
    Accepted(
        "statefulset",
        r'PersistentVolumeClaim\.owners: \[[^]]*"StatefulSet"[^]]*\] -> null',
        Why.HARMLESS,
        "a change to Retain also reaches the claims that have no pod, which Kubernetes deletes with their set",
        r"PersistentVolumeClaim",
        retains_claim_without_pod,
    ),
    Accepted(
        "daemonset",
        r"DaemonSet\.status\.updatedNumberScheduled:",
        Why.HARMLESS,
        "only its hash makes a pod up to date, and not a generation that the predecessor of its set had",
        r"DaemonSet|Pod",
        was_adopted,
    ),
    Accepted(
        "daemonset",
        r"Pod<\w+ n\d Running \w+ terminating>: null ->",
        Why.HARMLESS,
        "a rollout does not wait for a pod on a node that is no longer eligible",
        r"DaemonSet\.status|Pod<",
        waits_for_ineligible_node,
    ),
    Accepted(
        "endpoints",
        r'Endpoint(s|Slice)\.labels(\.|: \{")endpoints\.kubernetes\.io/managed-by"?: [^,]* -> null',
        Why.HARMLESS,
        "it goes with the Service's selector",
    ),
    Accepted(
        "endpoints",
        r'answer to PATCH Service: "422 .*not configured for dual-stack.* -> "ok"',
        Why.HARMLESS,
        "a headless Service that had both families by default may gain a selector in a single-stack cluster",
    ),
    Accepted(
        "volumes",
        r'PersistentVolumeClaim\.status\.phase: "Lost" -> "Bound"',
        Why.HARMLESS,
        "a volume whose claimRef has lost only its uid is bound to that claim again",
        r"PersistentVolume",
        lambda c: '"uid": null' in c.log[-1],
    ),
    Accepted(
        "volumes",
        r"PersistentVolumeClaim\.status\.accessModes:",
        Why.HARMLESS,
        "a reserved volume wins over a free one with fewer access modes",
        r"PersistentVolume",
        took_reserved_volume,
    ),
    Accepted(REQUESTS, r"Lease.* spec\.(strategy|preferredHolder)", Why.HARMLESS, "a Lease keeps the fields of a gate that is off in Kubernetes"),
    Accepted(REQUESTS, r".*stopSignal", Since(38), "an older Kubernetes drops a stop signal"),
    Accepted(REQUESTS, r'Pod\b.*httpGet\.protocol: null -> "HTTP1"$', Since(38), "a pod's HTTP probes and hooks have a default protocol", is_inert=True),
    Accepted(REQUESTS, r"Pod\b.* spec\.resources(\.(requests|limits)[^:]*)?: ", Since(38), "pod-level resources get other defaults from the containers"),
    Accepted(REQUESTS, r'Job verdict: "422 [^"]*labels\[[^]]*(job-name|controller-uid)\].* -> "200', Since(38), "only a new Job's generated labels are checked"),
    Accepted(REQUESTS, r"HorizontalPodAutoscaler\b.* metadata\.generation: null -> \d+$", Since(37), "an autoscaler has a generation", is_inert=True),
    Accepted(
        REQUESTS,
        r"CSIDriver\b.* (spec\.preventPodSchedulingIfMissing: null -> false|metadata\.managedFields\..*f:preventPodSchedulingIfMissing: null -> \{\})$",
        Since(37),
        "a CSIDriver has a default for preventPodSchedulingIfMissing",
        is_inert=True,
    ),
    Accepted(
        WITH_CLAIMS,
        r'PersistentVolumeClaim\.status\.conditions(\.Unused: null -> "[^"]*"|: null -> \{"Unused": "[^"]*"\})$',
        Since(37),
        "a claim has the condition Unused",
    ),
    Accepted(REQUESTS, r'.* verdict: "422 .*Invalid value: \\"null\\".* -> "20', Why.HARMLESS, "server-side apply drops a custom resource's null"),
    Accepted(
        REQUESTS,
        r"(\w+ metadata\.managedFields.*(template\.generation|\[\]|k:\{)|CertificateSigningRequest metadata\.managedFields)",
        Why.HARMLESS,
        "managedFields differ in corners",
    ),
    Accepted(
        REQUESTS,
        r'Job metadata\.managedFields\.\w+ Update\.f:metadata: \{"f:labels": \{("[^"]+": \{\}(, )?)+\}\} -> null',
        Why.HARMLESS,
        "the labels that a Job takes from its template have no manager",
    ),
    Accepted(REQUESTS, r'\w*Role metadata\.managedFields\.\w+ Update: \{"f:rules": \{\}\} -> null', Why.HARMLESS, "an empty list has no manager"),
    Accepted(REQUESTS, r"Node spec\.taints: .*not-ready", Why.RACE, "the taint of a new Node is removed a moment later"),
    Accepted(REQUESTS, r'Node verdict: "422 spec\.externalID: Forbidden[^,]*" -> "20', Why.HARMLESS, "a field without an effect may change"),
    Accepted(REQUESTS, r'Node spec\.taints: null -> \[\{[^}]*/unschedulable"[^}]*\}\]$', Why.RACE, "a cordoned Node gets its taint a moment later"),
    Accepted(
        REQUESTS,
        r'ServiceAccount metadata\.managedFields\..*: null -> \{.*"f:secrets"',
        Why.HARMLESS,
        "a reference without a name is kept, and so are the managers, which Kubernetes then drops",
        r"ServiceAccount metadata\.managedFields\.[^:]*: null ->",
    ),
    Accepted("kubectl", r".*last-applied-configuration: .* -> .*annotations\\\":null", Why.HARMLESS, "the annotation keeps a null"),
    Accepted(REQUESTS, r".* (secrets\.\w+|spec\.configSource|spec\.conversion\.webhook|endpoints\.deprecatedTopology): null ->", Why.HARMLESS, "fields without an effect are kept"),
    Accepted(
        REQUESTS, r'.* verdict: "20. " -> "422 (ports\[\d+\]\.port: |spec\.flexVolume: Forbidden)', Why.HARMLESS, "an impossible port or a second source is refused"
    ),
    Accepted(
        REQUESTS,
        r'.* verdict: "4.*(Pod Overhead set|dependencies is not|matchLabelExpressions: Duplicate value: \\"\\"|updates to parameters.* after add /parameters \{\}$)',
        Why.HARMLESS,
        "an empty value is absent",
    ),
]


@dataclass(frozen=True)
class Verdict:
    # The differences that the table lacks.
    unaccepted: list[str]
    # The reason of a row that was met, and of one that ends the case.
    accepted_by: str = ""
    ended_by: str = ""


def describe(path: str, theirs: Json, ours: Json) -> str:
    """The path keeps an object's name only if the whole object differs."""
    whole = re.fullmatch(r"(\w+)\.(<[^>]*>)", path)
    shape = "".join(whole.groups()) if whole else re.sub(r"\.<[^>]*>|\[\]", "", path)
    return f"{shape}: {json.dumps(theirs)} -> {json.dumps(ours)}"


def judge(family: str, found: list[str], peer_minor: int, c: Case | None = None) -> Verdict:
    left = found
    accepted_by = ""
    ended_by = ""
    for row in TABLE:
        is_met = row.applies(family, peer_minor) and any(re.match(row.difference, it) for it in found)
        if is_met and (row.when is None or (c is not None and row.when(c))):
            pattern = "|".join(filter(None, [row.difference, row.consequences]))
            left = [it for it in left if not re.match(pattern, it)]
            if not row.is_inert:
                accepted_by = row.reason
            if row.consequences:
                ended_by = row.reason
    return Verdict(left, accepted_by, ended_by)
