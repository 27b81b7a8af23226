"""A stand-in for a database's operator. It keeps one bare pod for a custom resource, and like a ReplicaSet it does not count a terminating one."""

import contextlib
import threading
from collections.abc import Iterator

from lab.failure import Failure

from . import application
from .application import Json
from .cluster import Cluster

GROUP = "shop.test"
RESOURCE = f"databases.{GROUP}"
DATABASES = f"/apis/{GROUP}/v1/namespaces/default/databases"
PODS = "/api/v1/namespaces/default/pods"


def database(name: str, pod: Json) -> Json:
    return application.named(f"{GROUP}/v1", "Database", name, spec={"replicas": 1, "pod": pod})


def install(cluster: Cluster) -> None:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": GROUP,
        "scope": "Namespaced",
        "names": {"kind": "Database", "plural": "databases"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    application.apply(cluster, application.named("apiextensions.k8s.io/v1", "CustomResourceDefinition", RESOURCE, spec=spec))
    cluster.kubectl(f"wait --for=condition=Established crd/{RESOURCE}")


def reconcile(cluster: Cluster, owner: Json) -> None:
    name = owner["metadata"]["name"]
    pods = cluster.get(f"{PODS}?labelSelector=app%3D{name}")["items"]
    active = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]
    active.sort(key=lambda pod: (not application.is_ready(pod), "nodeName" not in pod["spec"]))
    for surplus in active[owner["spec"]["replicas"] :]:
        cluster.kubectl(f"delete pod {surplus['metadata']['name']} --wait=false --ignore-not-found")

    # The pod may be missing because its owner has just been deleted.
    if len(active) >= owner["spec"]["replicas"] or cluster.get(f"{DATABASES}/{name}") != owner:
        return

    reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": name, "uid": owner["metadata"]["uid"], "controller": True}
    metadata = {"generateName": f"{name}-", "labels": {"app": name}, "ownerReferences": [reference]}
    # A repeated request could create a second pod.
    cluster.request(PODS, {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": owner["spec"]["pod"]}, may_repeat=False)


@contextlib.contextmanager
def running(cluster: Cluster) -> Iterator[None]:
    stopping = threading.Event()

    def run() -> None:
        while not stopping.wait(1):
            with contextlib.suppress(Failure):
                for owner in cluster.get(DATABASES)["items"]:
                    reconcile(cluster, owner)

    install(cluster)
    threading.Thread(target=run, daemon=True).start()
    try:
        yield
    finally:
        stopping.set()
