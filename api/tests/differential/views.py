"""What is compared of each object: everything but times, ids, hashes, generated names and wording."""

import json
import re

from cluster import Json

NOISE = {
    "message",
    "uid",
    "resourceVersion",
    "lastTransitionTime",
    "lastUpdateTime",
    "lastProbeTime",
    "lastPhaseTransitionTime",
    "currentRevision",
    "updateRevision",
    "pod-template-hash",
    "controller-revision-hash",
    "controller-uid",
    "batch.kubernetes.io/controller-uid",
    "controller.kubernetes.io/hash",
    "endpoints.kubernetes.io/last-change-trigger-time",
    "reckon.dev/replaced-pods",
    "topology.kubernetes.io/zone",
    "touched",
    "allocationTimestamp",
    "shareID",
}

# The hash of a template, or the suffix of a generated name.
GENERATED = re.compile(r"-[bcdfghjklmnpqrstvwxz24-9]{5,10}\b")


def canonical(value: Json) -> str:
    return json.dumps(value, sort_keys=True)


def scrub(value: Json, key: str = "") -> Json:
    if key in ("startTime", "completionTime", "lastSuccessfulTime"):
        return True
    if key == "disruptedPods":
        return len(value)
    if key == "conditions" and isinstance(value, list):
        return {c["type"]: f"{c['status']} {c.get('reason', '')}" for c in value}
    if isinstance(value, dict):
        return {k: kept for k, v in value.items() if k not in NOISE and (kept := scrub(v, k))}
    return sorted(map(scrub, value), key=canonical) if isinstance(value, list) else value


def image(pod: Json) -> str:
    return str(pod["spec"]["containers"][0]["image"])


def condition(obj: Json, kind: str) -> Json:
    return next((c for c in obj.get("status", {}).get("conditions", []) if c["type"] == kind), {})


def is_long_ready(pod: Json) -> bool:
    """Whether a ready pod has outlasted any minReadySeconds. The judge dates its condition either now or in 2020."""
    return bool(condition(pod, "Ready")["lastTransitionTime"] < "2021")


def identity(obj: Json) -> str:
    """A name that is the same on both sides. Pods of one identity are interchangeable."""
    kind = obj["kind"]
    meta = obj["metadata"]
    if kind == "ReplicaSet" and "pod-template-hash" in meta.get("labels", {}):
        return image(obj["spec"]["template"])
    if kind == "ControllerRevision":
        return image(obj["data"]["spec"]["template"])
    if kind == "ResourceClaim" and "ownerReferences" in meta:
        return f"of {meta['ownerReferences'][0]['name']}"
    if kind != "Pod":
        return str(meta["name"])
    labels = meta.get("labels", {})
    ready = condition(obj, "Ready")
    name = labels.get("apps.kubernetes.io/pod-index") or labels.get("batch.kubernetes.io/job-completion-index")
    name = name or labels.get("batch.kubernetes.io/job-name", "").partition("-")[2]
    state = ready.get("status") == "True" and ("available" if is_long_ready(obj) else "ready")
    parts = [
        name if "generateName" in meta else meta["name"],
        image(obj),
        "bound" if "anywhere" in labels and "nodeName" in obj["spec"] else obj["spec"].get("nodeName", "").split("-")[-1],
        obj["status"]["phase"],
        state,
        "deletionTimestamp" in meta and "terminating",
    ]
    return " ".join(part for part in parts if part)


def view(obj: Json) -> Json:
    kind = obj["kind"]
    meta = obj["metadata"]
    spec = obj.get("spec", {})
    status = obj.get("status", {})
    seen = {key: meta.get(key) for key in ("labels", "annotations", "finalizers")}
    seen["deleting"] = "deletionTimestamp" in meta
    seen["owners"] = [o | {"name": o["kind"] != "ReplicaSet" and o["name"]} for o in meta.get("ownerReferences", [])]
    if kind == "Pod":
        seen |= {key: spec.get(key) for key in ("hostname", "subdomain", "tolerations", "resources", "topologySpreadConstraints")}
        seen |= {key: spec.get("affinity", {}).get(key) for key in ("podAffinity", "podAntiAffinity")}
        seen |= {key: spec["containers"][0].get(key) for key in ("readinessProbe", "lifecycle")}
        seen |= {
            "disruption": condition(obj, "DisruptionTarget").get("reason"),
            "env": spec["containers"][0].get("env"),
            "volumes": [it for it in spec.get("volumes", []) if "emptyDir" in it or "downwardAPI" in it],
            "unscheduled": condition(obj, "PodScheduled").get("reason"),
            "qos": status.get("qosClass"),
            "nominated": "nodeName" not in spec and status.get("nominatedNodeName"),
            "restarts": sum(c["restartCount"] for c in status.get("containerStatuses", [])),
        }
    else:
        seen |= {key: spec.get(key) for key in ("replicas", "minReadySeconds", "volumeName", "claimRef", "storageClassName")}
        seen |= {
            "revision": obj.get("revision"),
            "status": status | {"observedGeneration": None},
            "stale": status.get("observedGeneration", meta.get("generation")) != meta.get("generation"),
            "rolling": status.get("currentRevision") != status.get("updateRevision"),
        }
    if kind == "Endpoints":
        seen["addresses"] = [
            {state: address, "port": port}
            for subset in obj.get("subsets") or []
            for port in subset.get("ports", [None])
            for state in ("addresses", "notReadyAddresses")
            for address in subset.get(state, [])
        ]
    return scrub(seen)


def messages(obj: Json) -> dict[str, str]:
    """Of the object's conditions, by type and reason, without generated names."""
    conditions = obj.get("status", {}).get("conditions") or []
    return {f"{c['type']} {c.get('reason', '')}".strip(): GENERATED.sub("-X", c.get("message", "")) for c in conditions}


def views(kind: str, objects: list[Json]) -> Json:
    found: dict[str, list[Json]] = {}
    for obj in objects:
        if kind != "EndpointSlice":
            found.setdefault(identity(obj), []).append(view(obj))
        for endpoint in obj.get("endpoints") or []:  # How endpoints are packed into slices is free.
            labels = obj["metadata"]["labels"]
            # After a Service has lost its selector, two controllers' slices list the same address.
            manager = labels.get("endpointslice.kubernetes.io/managed-by", "")
            key = f"{labels['kubernetes.io/service-name']} {endpoint['addresses'][0]} {manager}".replace(".", "_")
            found.setdefault(key, []).append(view(obj) | scrub(endpoint | {"ports": obj.get("ports")}))
    return {f"<{key}>": sorted(same, key=canonical) for key, same in found.items() if key != "kube-root-ca.crt"}
