"""Sends Reckon ($KUBECONFIG) and kube-apiserver the same bad requests: validation.py PEER-KUBECONFIG

Each request is a valid object with one value spoiled, or a deletion with odd options. The status codes and the causes must be equal.
"""

import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from access_reviews import Json, Server
from lab import rival

CORE = "/api/v1/namespaces/default"
TABLE = "application/json;as=Table;g=meta.k8s.io;v=v1"
SELECTOR = {"matchLabels": {"a": "b"}, "matchExpressions": [{"key": "c", "operator": "NotIn", "values": ["d"]}]}
TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
WORKLOAD = {"selector": SELECTOR, "template": TEMPLATE}
SPECS = {
    f"{CORE}/pods": json.loads((Path(__file__).parent / "validation_pod.json").read_text()),
    "/apis/policy/v1/namespaces/default/poddisruptionbudgets": {"selector": SELECTOR},
    "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies": {"podSelector": SELECTOR},
    **{f"/apis/apps/v1/namespaces/default/{kind}": WORKLOAD for kind in ("deployments", "replicasets", "statefulsets", "daemonsets")},
}
DELETE_OPTIONS: list[Any] = [
    {},
    [],
    {"kind": "Pod", "apiVersion": "v1"},
    {"kind": "Unknown"},
    {"kind": "DeleteOptions", "apiVersion": "apps/v1"},
    {"dryRun": "All"},
    {"dryRun": ["Some"], "propagationPolicy": "Never"},
    {"dryRun": ["All"]},
    {"gracePeriodSeconds": "soon"},
    {"propagationPolicy": "Never", "orphanDependents": True},
    {"preconditions": {"uid": "other"}},
    {"preconditions": {"resourceVersion": "1"}},
    {"preconditions": {"resourceVersion": 1}},
]
# Reckon must refuse these too, but with other causes. Kubernetes calls the mounts of a bad volume unknown.
OTHER_CAUSES = ["pods.volumes[0].emptyDir.sizeLimit = "]
# The same beside a peer before the given minor version. 1.34 does not check that policy.
OTHER_CAUSES_BEFORE = {"pods.initContainers[0].restartPolicy = ": 35}
# The packaged kube-apiserver refuses a watch-list of tables. This minor version is the first that is known to serve one.
TABLE_WATCH_LISTS_SINCE = 38


def spoiled(value: Any, path: str) -> Iterator[tuple[str, Any]]:
    """Yields copies of the value with one change each."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield f"{path}.{key} left out", {other: value[other] for other in value if other != key}
            yield from ((what, {**value, key: changed}) for what, changed in spoiled(inner, f"{path}.{key}"))
        if path.endswith(("abels", "nodeSelector", "limits")):
            yield from ((f"{path} with {key!r}", {**value, key: "1"}) for key in ("other", "Not Valid!"))
    elif isinstance(value, list):
        yield f"{path} repeated", [*value, value[0]]
        for index, inner in enumerate(value):
            yield from ((what, [*value[:index], changed, *value[index + 1 :]]) for what, changed in spoiled(inner, f"{path}[{index}]"))
    else:
        others: dict[type, list[Any]] = {bool: [not value], int: [-1, 70000], str: ["", "-3", "/../Not Valid! "]}
        yield from ((f"{path} = {other!r}", other) for other in others[type(value)])


def verdict(answer: Json) -> Any:
    if answer.get("status") != "Failure":
        return answer["kind"]
    details = answer.get("details", {})
    return answer["code"], details.get("kind"), sorted({(cause["field"], cause["reason"]) for cause in details.get("causes", [])})


def answers(server: Server, peer_minor: int) -> Iterator[tuple[str, Any]]:
    other_causes = (*OTHER_CAUSES, *(what for what, since in OTHER_CAUSES_BEFORE.items() if peer_minor < since))
    server.send(f"{CORE}/serviceaccounts", {"metadata": {"name": "default"}})
    for path, valid in SPECS.items():
        server.must(f"{path}?dryRun=All", {"metadata": {"name": "a"}, "spec": valid})
        for what, spec in spoiled(valid, path.rsplit("/", 1)[1]):
            answer = server.send(f"{path}?dryRun=All", {"metadata": {"name": "a"}, "spec": spec})
            yield what, answer.get("code") if what.startswith(other_causes) else verdict(answer)
    for options in DELETE_OPTIONS:
        for target in ("/a", "/absent", "?labelSelector=a"):
            server.send(f"{CORE}/configmaps", {"metadata": {"name": "a", "labels": {"a": "b"}}})
            answer = server.send(f"{CORE}/configmaps{target}", options, "DELETE")
            # kube-apiserver answers 500 for options that it cannot decode.
            if server.name == "kube-apiserver" and answer.get("code") == 500:
                answer["code"] = 400
            yield f"DELETE {target} {options}", (verdict(answer), verdict(server.send(f"{CORE}/configmaps/a")))
    kept = server.must(f"{CORE}/configmaps", {"metadata": {"name": "b", "labels": {"b": "c"}, "finalizers": ["example.com/keep"]}})
    deleted = server.send(f"{CORE}/configmaps?labelSelector=b", {}, "DELETE")
    yield "deletecollection", [(sorted(item), item["metadata"] == kept["metadata"]) for item in deleted["items"]]
    for name in ("c", "Not Valid!"):
        yield f"create {name} with a version", verdict(server.send(f"{CORE}/configmaps", {"metadata": {"name": name, "resourceVersion": "5"}}))
    pod = server.must(f"{CORE}/pods", {"metadata": {"name": "a"}, "spec": {**SPECS[f"{CORE}/pods"], "terminationGracePeriodSeconds": -5}})
    yield "a negative grace period", pod["spec"]["terminationGracePeriodSeconds"]
    server.send(f"{CORE}/pods/a/status", {"metadata": {"name": "a"}, "status": {"phase": "Failed"}}, "PUT")
    yield "a row's conditions", server.send(f"{CORE}/pods/a", accept=TABLE)["rows"][0].get("conditions")
    yield "a gated pod's condition", {key: bool(value) for key, value in pod["status"]["conditions"][0].items()}


def ends_watch_list_of_tables(server: Server) -> bool:
    """The expected answer is that of Kubernetes' end-to-end test."""
    watch = "watch=1&timeoutSeconds=2&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true&labelSelector=none"
    bookmark = server.send(f"{CORE}/pods?{watch}", accept=TABLE)["object"]
    return [row["object"]["metadata"]["annotations"] for row in bookmark["rows"]] == [{"k8s.io/initial-events-end": "true"}]


def main() -> None:
    minor = rival.minor()
    peer, reckon = Server("kube-apiserver", Path(sys.argv[1])), Server("reckon", Path(os.environ["KUBECONFIG"]))
    theirs, ours = (dict(answers(server, minor)) for server in (peer, reckon))
    for server in [reckon, peer] if minor >= TABLE_WATCH_LISTS_SINCE else [reckon]:
        if not ends_watch_list_of_tables(server):
            sys.exit(f"{server.name}: the bookmark of a watch-list of tables lacks its row")
    different = [what for what in theirs if theirs[what] != ours[what]]
    for what in different:
        print(f"{what}\n  kube-apiserver: {theirs[what]}\n  reckon: {ours[what]}")
    print(f"{len(theirs) - len(different)} of {len(theirs)} answers are equal")
    sys.exit(bool(different))


if __name__ == "__main__":
    main()
