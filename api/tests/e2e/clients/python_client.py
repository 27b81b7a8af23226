"""Drives Kubernetes' Python client, typed and dynamic, with watches: python_client.py KUBECONFIG DISCOVERY_CACHE"""

import sys
import time
from collections.abc import Callable
from typing import Any

# The linters run without the client's package.
from kubernetes import client, config, dynamic, watch  # type: ignore[import-not-found]

NAMESPACE = "python"
WAIT_S = 30
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "buoys.python.example.com"},
    "spec": {
        "group": "python.example.com",
        "scope": "Namespaced",
        "names": {"plural": "buoys", "kind": "Buoy"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "properties": {
                            "spec": {
                                "type": "object",
                                "properties": {
                                    "depth": {"type": "integer", "minimum": 0},
                                    "color": {"type": "string", "default": "red"},
                                },
                            }
                        },
                    }
                },
            }
        ],
    },
}


def expect(found: object, wanted: object) -> None:
    assert found == wanted, f"got {found!r}, expected {wanted!r}"


def status_of_refusal(request: Callable[[], object]) -> int:
    try:
        request()
    except (client.ApiException, dynamic.exceptions.DynamicApiError) as error:
        return int(error.status)
    raise AssertionError("the request was accepted")


def typed_client(api: Any) -> None:
    """The generated models refuse an answer that lacks a required field."""
    core, apps = client.CoreV1Api(api), client.AppsV1Api(api)
    expect(client.VersionApi(api).get_code().major, "1")
    core.create_namespace(client.V1Namespace(metadata=client.V1ObjectMeta(name=NAMESPACE)))
    expect(len(core.list_node().items), 1)

    labels = {"app": "web"}
    template = client.V1PodTemplateSpec(
        metadata=client.V1ObjectMeta(labels=labels),
        spec=client.V1PodSpec(containers=[client.V1Container(name="web", image="reckon.local/web:1")]),
    )
    deployment = client.V1Deployment(
        metadata=client.V1ObjectMeta(name="web"),
        spec=client.V1DeploymentSpec(selector=client.V1LabelSelector(match_labels=labels), template=template),
    )
    expect(apps.create_namespaced_deployment(NAMESPACE, deployment).spec.replicas, 1)
    expect(status_of_refusal(lambda: apps.create_namespaced_deployment(NAMESPACE, deployment)), 409)
    apps.patch_namespaced_deployment_scale("web", NAMESPACE, {"spec": {"replicas": 2}})

    running = set()
    for event in watch.Watch().stream(core.list_namespaced_pod, NAMESPACE, label_selector="app=web", timeout_seconds=WAIT_S):
        if event["object"].status.phase == "Running":
            running.add(event["object"].metadata.name)
        if len(running) == 2:
            break
    expect(len(running), 2)

    first = core.list_namespaced_pod(NAMESPACE, limit=1)
    token = first.metadata.to_dict()
    second = core.list_namespaced_pod(NAMESPACE, limit=1, _continue=token.get("_continue") or token["continue"])
    expect([pod.metadata.name for pod in first.items + second.items], sorted(running))


def dynamic_client(api: Any, cache: str) -> None:
    cluster = dynamic.DynamicClient(api, cache_file=cache)
    definitions = cluster.resources.get(api_version="apiextensions.k8s.io/v1", kind="CustomResourceDefinition")
    name = definitions.create(body=DEFINITION).metadata.name
    deadline = time.monotonic() + WAIT_S
    while not any(c.type == "Established" and c.status == "True" for c in definitions.get(name=name).status.conditions or []):
        assert time.monotonic() < deadline, "the definition was not established"
        time.sleep(0.1)

    buoys = cluster.resources.get(api_version="python.example.com/v1", kind="Buoy")
    start = buoys.get(namespace=NAMESPACE).metadata.resourceVersion

    def buoy(depth: int) -> dict[str, object]:
        return {"apiVersion": "python.example.com/v1", "kind": "Buoy", "metadata": {"name": "north"}, "spec": {"depth": depth}}

    expect(status_of_refusal(lambda: buoys.create(body=buoy(-1), namespace=NAMESPACE)), 422)
    expect(buoys.create(body=buoy(1), namespace=NAMESPACE).spec.color, "red")
    buoys.patch(body=buoy(2), namespace=NAMESPACE, content_type="application/merge-patch+json")
    expect(status_of_refusal(lambda: buoys.server_side_apply(body=buoy(3), namespace=NAMESPACE, field_manager="test")), 409)
    buoys.server_side_apply(body=buoy(3), namespace=NAMESPACE, field_manager="test", force_conflicts=True)
    buoys.delete(name="north", namespace=NAMESPACE)
    expect(status_of_refusal(lambda: buoys.get(name="north", namespace=NAMESPACE)), 404)

    events = []
    for event in buoys.watch(namespace=NAMESPACE, resource_version=start, timeout=WAIT_S):
        events.append((event["type"], event["object"].spec.depth))
        if event["type"] == "DELETED":
            break
    expect(events, [("ADDED", 1), ("MODIFIED", 2), ("MODIFIED", 3), ("DELETED", 3)])


if __name__ == "__main__":
    api_client = config.new_client_from_config(sys.argv[1])
    typed_client(api_client)
    dynamic_client(api_client, sys.argv[2])
