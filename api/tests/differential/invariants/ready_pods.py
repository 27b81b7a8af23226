"""No controller deletes more available pods than the strategy that the case asked for allows."""

from collections.abc import Callable, Iterator

from cluster import Json
from record import State, Transition, is_available, name, uid
from views import image

from invariants.limits import amount, ordinal, pinned_node, wanted_ordinals


def check(state: State, change: Transition) -> Iterator[str]:
    pod = change.before
    if not change.deletes("Pod") or uid(pod) in state.record.deleted | state.record.evicted:
        return
    workload = state.workload(pod)
    if workload is None or workload["kind"] not in MAY_DELETE or not state.is_live(uid(workload)):
        return

    min_ready_s = state.spec(workload).get("minReadySeconds", 0)
    if not is_available(pod, min_ready_s):
        return
    left = [it for it in state.pods_of(workload) if is_available(it, min_ready_s)]
    if not MAY_DELETE[workload["kind"]](state, workload, pod, left):
        yield f"{workload['kind']} {name(workload)} lost the available pod {name(pod)} against its strategy, which left {len(left)}"


def is_outdated(pod: Json, spec: Json) -> bool:
    """The cases change nothing else in a template."""
    return image(pod) != image(spec["template"])


def replica_set(state: State, workload: Json, _: Json, left: list[Json]) -> bool:
    return bool(len(left) >= state.spec(workload)["replicas"])


def deployment(state: State, workload: Json, pod: Json, left: list[Json]) -> bool:
    asked = state.asked["Deployment", name(workload)]
    spec = asked.spec
    is_being_scaled = asked.revision == state.last_request and (asked.changes_replicas or spec.get("paused"))
    # Scaling during a rollout is proportional, and takes no account of which pods are available.
    if is_being_scaled and len(asked.sizes) > 1:
        return True
    if spec["strategy"]["type"] == "Recreate":
        return is_outdated(pod, spec) or len(left) >= spec["replicas"]

    limits = spec["strategy"]["rollingUpdate"]
    unavailable = amount(limits["maxUnavailable"], spec["replicas"], round_up=False)
    if amount(limits["maxSurge"], spec["replicas"], round_up=True) == 0:
        unavailable = max(unavailable, 1)
    return bool(len(left) >= spec["replicas"] - unavailable)


def stateful_set(state: State, workload: Json, pod: Json, left: list[Json]) -> bool:
    spec = state.spec(workload)
    wanted = wanted_ordinals(spec)
    if ordinal(pod) not in wanted:
        return True
    if spec["updateStrategy"]["type"] == "OnDelete" or not is_outdated(pod, spec):
        return False
    if spec["updateStrategy"]["type"] == "Recreate":
        return True

    limits = spec["updateStrategy"].get("rollingUpdate", {})
    allowed = max(amount(limits.get("maxUnavailable", 1), len(wanted), round_up=False), 1)
    unavailable = len(wanted) - sum(ordinal(it) in wanted for it in left)
    return ordinal(pod) in wanted[limits.get("partition", 0) :] and unavailable <= allowed


def daemon_set(state: State, workload: Json, pod: Json, left: list[Json]) -> bool:
    spec = state.spec(workload)
    eligible = {name(node) for node in state.all("Node") if is_eligible(node, pod)}
    unserved = eligible - {pinned_node(it) for it in left}
    if pinned_node(pod) not in unserved:
        return True
    if spec["updateStrategy"]["type"] == "OnDelete" or not is_outdated(pod, spec):
        return False
    return len(unserved) <= amount(spec["updateStrategy"]["rollingUpdate"]["maxUnavailable"], len(eligible), round_up=True)


def is_eligible(node: Json, pod: Json) -> bool:
    """The cases tolerate taints only by their key."""
    tolerated = {it["key"] for it in pod["spec"].get("tolerations", [])}
    is_tainted = any(it["effect"] != "PreferNoSchedule" and it["key"] not in tolerated for it in node["spec"].get("taints", []))
    return not is_tainted and pod["spec"].get("nodeSelector", {}).items() <= node["metadata"]["labels"].items()


MAY_DELETE: dict[str, Callable[[State, Json, Json, list[Json]], bool]] = {
    "ReplicaSet": replica_set,
    "Deployment": deployment,
    "StatefulSet": stateful_set,
    "DaemonSet": daemon_set,
}
