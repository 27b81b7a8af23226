"""No eviction of a ready pod leaves fewer ready pods than a disruption budget asks for."""

from collections.abc import Iterator

from cluster import Json
from record import State, Transition, is_available, name, uid

from invariants.limits import amount


def check(state: State, change: Transition) -> Iterator[str]:
    pod = change.before
    if not change.deletes("Pod") or uid(pod) not in state.record.evicted or not is_available(pod):
        return

    for budget in state.all("PodDisruptionBudget"):
        spec = state.spec(budget)
        if not selects(spec, pod):
            continue
        others = [it for it in state.all("Pod") if selects(spec, it) and uid(it) != uid(pod)]
        left = sum(map(is_available, others))
        needed = needed_pods(state, spec, [pod, *others])
        if left < needed:
            yield f"the eviction of {name(pod)} left {left} ready pods, and the budget {name(budget)} needs {needed}"


def selects(spec: Json, pod: Json) -> bool:
    """The cases select only by `matchLabels`."""
    return bool(spec["selector"].get("matchLabels", {}).items() <= pod["metadata"].get("labels", {}).items())


def needed_pods(state: State, spec: Json, pods: list[Json]) -> int:
    """A percentage and `maxUnavailable` refer to the replicas of the pods' workloads."""
    workloads = {uid(found): found for pod in pods if (found := state.workload(pod))}
    expected: int = sum(state.spec(it).get("replicas", 0) for it in workloads.values())
    if "minAvailable" in spec:
        return amount(spec["minAvailable"], expected, round_up=True)
    return expected - amount(spec["maxUnavailable"], expected, round_up=True)
