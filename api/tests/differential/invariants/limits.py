"""Reads the limits in a workload's spec, by the rules of Kubernetes' API reference."""

from cluster import Json
from record import name


def amount(value: int | str, total: int, *, round_up: bool) -> int:
    """Resolves a count or a percentage of `total`."""
    if isinstance(value, int):
        return value
    return (int(value.removesuffix("%")) * total + (99 if round_up else 0)) // 100


def ordinal(obj: Json) -> int:
    """Of a StatefulSet's pod or claim."""
    return int(name(obj).rpartition("-")[2])


def wanted_ordinals(spec: Json) -> range:
    start = spec.get("ordinals", {}).get("start", 0)
    return range(start, start + spec["replicas"])


def pinned_node(pod: Json) -> str:
    """The node of a DaemonSet's pod, also before it is bound."""
    required = pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    return str(required["nodeSelectorTerms"][0]["matchFields"][0]["values"][0])
