"""Generators for what is allocated with a pod: dynamically provisioned volumes, and devices. The judge plays the provisioner and the driver."""

from collections.abc import Callable

from case import Case, Steps, pod_spec
from cluster import Json
from policies import claim_spec, volume_spec
from scheduling import HOST

SELECTED_NODE = "volume.kubernetes.io/selected-node"
PROVISIONER = "volume.kubernetes.io/storage-provisioner"
# From this minor version on, Kubernetes has by default all that `pools` draws.
POOLS_SINCE = 38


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


def create_class(c: Case) -> None:
    c.create("DeviceClass", f"{c.ns}-gpu", spec={"selectors": [{"cel": {"expression": f"device.driver == '{c.ns}.example.com'"}}]})


def devices(c: Case) -> Steps:
    """Whole devices."""
    driver = f"{c.ns}.example.com"
    nodes = [c.node(f"n{i}") for i in range(2)]
    create_class(c)
    for node in nodes:
        published = [{"name": f"d{i}", "attributes": {"model": {"string": c.one("a", "b")}, "rank": {"int": i}}} for i in range(c.one(2, 4, 5))]
        pool = {"name": node, "generation": 1, "resourceSliceCount": 1}
        c.create("ResourceSlice", node, spec={"driver": driver, "nodeName": node, "pool": pool, "devices": published})
    yield from pods_with_claims(c, nodes, device_requests)


def pools(c: Case) -> Steps:
    """Partitions, shares and constraints on lists. Each node has a pool, or one pool names a node for each device."""
    if c.peer_minor < POOLS_SINCE:
        yield from devices(c)
        return

    nodes = [c.node(f"n{i}") for i in range(2)]
    create_class(c)
    if c.random.random() < 0.3:
        published = [pool_device(c, i) | {"nodeName": c.one(*nodes)} for i in range(c.one(6, 10))]
        publish_pool(c, f"{c.ns}-rack", {"perDeviceNodeSelection": True}, published)
    else:
        for node in nodes:
            publish_pool(c, node, {"nodeName": node}, [pool_device(c, i) for i in range(c.one(3, 5, 7))])
    yield from pods_with_claims(c, nodes, pool_requests)


def publish_pool(c: Case, name: str, place: Json, published: list[Json]) -> None:
    """A slice has either counters or devices."""
    sets = [{"name": f"gpu{i}", "counters": {"memory": {"value": c.one("4Gi", "8Gi")}, "cores": {"value": c.one("2", "4")}}} for i in range(2)]
    cut = c.one(2, len(published))
    parts = [{"sharedCounters": sets}, *({"devices": part} for part in (published[:cut], published[cut:]) if part)]
    pool = {"name": name, "generation": 1, "resourceSliceCount": len(parts)}
    for number, part in enumerate(parts):
        c.create("ResourceSlice", f"{name}-{number}", spec={"driver": f"{c.ns}.example.com", "pool": pool} | place | part)


def pool_device(c: Case, number: int) -> Json:
    def consumed(counter_set: int) -> Json:
        counters = {"memory": {"value": c.one("1Gi", "2Gi", "4Gi")}} | c.some(0.5, cores={"value": c.one("500m", "1", "2")})
        return {"counterSet": f"gpu{counter_set}", "counters": counters}

    numa = c.one({"int": c.one(0, 1, 2)}, {"ints": c.random.sample(range(4), 2)})
    device: Json = {"name": f"d{number}", "attributes": {"model": {"string": c.one("a", "b")}, "numa": numa}}
    device |= c.some(0.7, consumesCounters=[consumed(it) for it in c.one([0], [0], [1], [1], [0, 1])])

    capacity: Json = {"value": c.one("4", "6")}
    if c.random.random() < 0.5:
        ranges = [{"min": "1"}, {"min": "1", "step": "2"}, {"min": "500m", "max": "3", "step": "250m"}]
        policy = c.one({"validValues": ["1", "2", "4"]}, *({"validRange": it} for it in ranges))
        capacity |= c.some(0.8, requestPolicy={"default": "1"} | policy)
        device["allowMultipleAllocations"] = True
    return device | c.some(0.9, capacity={"bandwidth": capacity})


def pool_requests(c: Case) -> Json:
    def request() -> Json:
        condition = c.one("model == 'a'", "model != 'a'", "numa.includes(1)")
        selectors = c.some(0.3, selectors=[{"cel": {"expression": f"device.attributes['{c.ns}.example.com'].{condition}"}}])
        capacity = c.some(0.6, capacity={"requests": {"bandwidth": c.one("600m", "1", "2", "3", "5")}})
        return {"deviceClassName": f"{c.ns}-gpu"} | selectors | capacity | c.some(0.3, count=2)

    def alternatives() -> Json:
        return {"firstAvailable": [{"name": f"s{i}"} | request() for i in range(2)]}

    requests = [{"name": f"r{i}"} | c.one({"exactly": request()}, {"exactly": request()}, alternatives()) for i in range(c.one(1, 1, 2))]
    constraint = {c.one("matchAttribute", "distinctAttribute"): f"{c.ns}.example.com/{c.one('model', 'numa', 'numa')}"}
    return {"devices": {"requests": requests} | c.some(0.5, constraints=[constraint])}


def pods_with_claims(c: Case, nodes: list[str], requests: Callable[[Case], Json]) -> Steps:
    """Each pod names its node, and at most one waits, so no choice is free."""
    for i in range(2):
        c.create("ResourceClaim", f"shared{i}", spec=requests(c))
        c.create("ResourceClaimTemplate", f"template{i}", spec={"spec": requests(c)})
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
