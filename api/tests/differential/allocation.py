"""Generators for what is allocated with a pod: dynamically provisioned volumes, and devices. The judge plays the provisioner and the driver."""

from case import Case, Steps, pod_spec
from cluster import Json
from policies import claim_spec, volume_spec
from scheduling import HOST

SELECTED_NODE = "volume.kubernetes.io/selected-node"
PROVISIONER = "volume.kubernetes.io/storage-provisioner"


def provision(c: Case, name: str, volume: str, policy: str) -> None:
    claims = [side.cache[c.ns, "PersistentVolumeClaim"][name] for side in c.sides]
    node = claims[0]["metadata"]["annotations"].get(SELECTED_NODE)
    spec = volume_spec(volume, 100, f"{c.ns}-a", ["ReadWriteOnce"]) | {"persistentVolumeReclaimPolicy": policy}
    if node:
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": HOST, "operator": "In", "values": [node]}]}]}}

    def body(side: int) -> Json:
        reference = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": c.ns, "name": name, "uid": claims[side]["metadata"]["uid"]}
        metadata = {"name": volume, "annotations": {"pv.kubernetes.io/provisioned-by": "example.com"}}
        return {"metadata": metadata, "spec": spec | {"claimRef": reference}}

    c.made.append(("PersistentVolume", volume))
    c.send("POST", "PersistentVolume", "", body)


def provisioning(c: Case) -> Steps:
    """Each pod names its node, and the provisioner answers before the next pod comes, so no choice is free."""
    nodes = [c.node(f"n{i}") for i in range(2)]
    policy = c.one("Delete", "Retain")
    mode = c.one("Immediate", "WaitForFirstConsumer", "WaitForFirstConsumer")
    c.create("StorageClass", f"{c.ns}-a", provisioner="example.com", volumeBindingMode=mode, reclaimPolicy=policy)
    yield
    for step in range(12):
        name = f"c{c.one(0, 1, 2)}"
        action = c.one("claim", "pod", "pod", "ephemeral", "unclaim", "end")
        if action in ("claim", "pod") and name not in c.names("PersistentVolumeClaim"):
            c.create("PersistentVolumeClaim", name, spec=claim_spec("50Mi", f"{c.ns}-a"))
        elif action in ("pod", "ephemeral"):
            ephemeral = {"ephemeral": {"volumeClaimTemplate": {"spec": claim_spec("50Mi", f"{c.ns}-a")}}}
            source = ephemeral if action == "ephemeral" else {"persistentVolumeClaim": {"claimName": name}}
            spec = pod_spec(nodeSelector={HOST: c.one(*nodes)}, volumes=[{"name": "v"} | source])
            c.create("Pod", f"p{step}", {"labels": {"awaits": "volume"}}, spec=spec)
        elif action == "unclaim":
            c.delete("PersistentVolumeClaim", name)
        elif action == "end" and c.names("Pod"):
            c.delete("Pod", c.one(*c.names("Pod")), gracePeriodSeconds=0)
        yield
        for claim in c.objects("PersistentVolumeClaim"):
            if claim["status"]["phase"] == "Pending" and PROVISIONER in claim["metadata"].get("annotations", {}):
                provision(c, claim["metadata"]["name"], f"{c.ns}-v{step}{claim['metadata']['name']}", policy)
                yield


def device_requests(c: Case) -> Json:
    def request() -> Json:
        condition = c.one("model == 'a'", "model != 'a'", "rank > 1")
        selectors = c.some(0.5, selectors=[{"cel": {"expression": f"device.attributes['{c.ns}.example.com'].{condition}"}}])
        return {"deviceClassName": f"{c.ns}-gpu"} | selectors | c.one({}, {}, {"count": 2}, {"allocationMode": "All"})

    def alternatives() -> Json:
        return {"firstAvailable": [{"name": f"s{i}"} | request() for i in range(2)]}

    requests = [{"name": f"r{i}"} | c.one({"exactly": request()}, {"exactly": request()}, alternatives()) for i in range(c.one(1, 1, 2))]
    return {"devices": {"requests": requests} | c.some(0.3, constraints=[{"matchAttribute": f"{c.ns}.example.com/model"}])}


def shares_claim(c: Case, pod: Json) -> bool:
    claims = pod["spec"]["resourceClaims"]
    return "resourceClaimName" in claims[0] and sum(other["spec"]["resourceClaims"] == claims for other in c.objects("Pod")) > 1


def devices(c: Case) -> Steps:
    """Each pod names its node, and at most one waits, so no choice is free."""
    driver = f"{c.ns}.example.com"
    nodes = [c.node(f"n{i}") for i in range(2)]
    c.create("DeviceClass", f"{c.ns}-gpu", spec={"selectors": [{"cel": {"expression": f"device.driver == '{driver}'"}}]})
    for node in nodes:
        published = [{"name": f"d{i}", "attributes": {"model": {"string": c.one("a", "b")}, "rank": {"int": i}}} for i in range(c.one(2, 4, 5))]
        pool = {"name": node, "generation": 1, "resourceSliceCount": 1}
        c.create("ResourceSlice", node, spec={"driver": driver, "nodeName": node, "pool": pool, "devices": published})
    for i in range(2):
        c.create("ResourceClaim", f"shared{i}", spec=device_requests(c))
        c.create("ResourceClaimTemplate", f"template{i}", spec={"spec": device_requests(c)})
    yield
    for step in range(12):
        waiting = c.pods(lambda pod: "nodeName" not in pod["spec"])
        action = c.one("pod", "pod", "pod", "delete", "finish")
        if action == "pod" and waiting:
            c.delete("Pod", waiting[0], gracePeriodSeconds=0)
        elif action == "pod":
            claim = {"name": "g"} | c.one({"resourceClaimName": f"shared{c.one(0, 1)}"}, {"resourceClaimTemplateName": f"template{c.one(0, 1)}"})
            c.create("Pod", f"p{step}", spec=pod_spec(nodeSelector={HOST: c.one(*nodes)}, resourceClaims=[claim]))
        else:
            for pod in c.pods(most=1):
                if action == "finish":
                    c.report(pod, "Succeeded")
                    # Kubernetes would never come to rest: it reserves a shared claim for a finished pod, and releases it again.
                    if not shares_claim(c, pod[0]):
                        yield
                c.delete("Pod", pod, gracePeriodSeconds=0)
        yield
