"""Asks Reckon ($KUBECONFIG) and kube-apiserver the same access reviews: access_reviews.py PEER-KUBECONFIG

Each default role is bound to a group of its own. RBAC only adds rights, so one refused review with many groups shows that each of them is
refused. A question therefore takes one review for each role that allows it, and one for all the others.
Every difference must be listed in access_reviews.txt, and every line there that applies to the peer's version must be seen.
"""

import functools
import itertools
import json
import os
import re
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import clusters
from lab.https import Connection
from lab.waiting import until

Json = dict[str, Any]

RBAC = "/apis/rbac.authorization.k8s.io/v1"
REVIEWS = "/apis/authorization.k8s.io/v1"
VERBS = ["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"]
ROLE_LISTS = ["clusterroles", "namespaces/kube-system/roles", "namespaces/kube-public/roles"]
NODE = {"user": "system:node:a", "groups": ["system:nodes"]}
THREADS = 16


class Server:
    def __init__(self, name: str, kubeconfig: Path) -> None:
        self.name = name
        self.address = clusters.address(kubeconfig)
        self.tls = clusters.client_tls(kubeconfig)
        self.local = threading.local()

    def send(self, path: str, body: Json | None = None, method: str = "", accept: str = "*/*") -> Json:
        if not hasattr(self.local, "connection"):
            self.local.connection = Connection(self.address, self.tls, limit_s=60)
        response = self.local.connection.open(method or ("POST" if body else "GET"), path, body, {"Accept": accept})
        # Of a watch, the first event.
        answer: Json = json.JSONDecoder().raw_decode(response.read().decode())[0]
        return answer

    def must(self, path: str, body: Json | None = None) -> Json:
        answer = self.send(path, body)
        if answer.get("status") == "Failure":
            sys.exit(f"{self.name}: {path}: {answer['message']}")
        return answer

    def review(self, spec: Json) -> Json:
        status: Json = self.must(f"{REVIEWS}/subjectaccessreviews", {"spec": spec})["status"]
        return status

    def resources(self) -> set[tuple[str, str]]:
        versions = ["/api/v1"] + [f"/apis/{group['preferredVersion']['groupVersion']}" for group in self.must("/apis")["groups"]]
        return {(path.split("/")[2] if path != "/api/v1" else "", one["name"]) for path in versions for one in self.must(path)["resources"]}

    def objects(self, lists: list[str]) -> dict[str, Json]:
        found = [item for path in lists for item in self.must(f"{RBAC}/{path}")["items"]]
        return {"/".join(filter(None, (item["metadata"].get("namespace"), item["metadata"]["name"]))): item for item in found}


def on(verb: str, group: str, resource: str, namespace: str, name: str = "") -> Json:
    resource, _, subresource = resource.partition("/")
    fields = {"verb": verb, "group": group, "resource": resource, "subresource": subresource, "namespace": namespace, "name": name}
    return {"resourceAttributes": fields}


def describe(question: Json) -> str:
    if "nonResourceAttributes" in question:
        return "{verb} {path}".format(**question["nonResourceAttributes"])
    asked = question["resourceAttributes"]
    resource = "/".join(filter(None, (asked["resource"], asked["subresource"])))
    return f"{asked['verb']} {asked['group'] or 'core'} {resource}"


def of_rule(rule: Json, namespace: str) -> Iterator[Json]:
    for verb, path in itertools.product(rule["verbs"], rule.get("nonResourceURLs", [])):
        yield {"nonResourceAttributes": {"verb": verb, "path": path.replace("*", "x") if path != "*" else "/x"}}
    for verb, group, resource in itertools.product(rule["verbs"], rule.get("apiGroups", []), rule.get("resources", [])):
        for name in ["", *rule.get("resourceNames", [])]:
            yield on(verb, group, resource, namespace, name)


def questions(resources: set[tuple[str, str]], roles: list[Json]) -> list[Json]:
    """Every verb on every resource, and whatever else a rule of either server names, such as `approve` or a URL."""
    found = [on(verb, group, resource, "kube-system") for verb in VERBS for group, resource in sorted(resources)]
    for role in roles:
        for rule in role.get("rules") or []:
            found += of_rule(rule, role["metadata"].get("namespace", "kube-system"))
    return list({json.dumps(question): question for question in found}.values())


def bind(server: Server, role: str) -> None:
    namespace, _, name = role.rpartition("/")
    binding = {
        "metadata": {"name": f"test:{name}"},
        "roleRef": {"kind": "Role" if namespace else "ClusterRole", "name": name},
        "subjects": [{"kind": "Group", "name": role}],
    }
    server.must(f"{RBAC}/namespaces/{namespace}/rolebindings" if namespace else f"{RBAC}/clusterrolebindings", binding)


def allowing(server: Server, question: Json, roles: set[str]) -> dict[str, str]:
    """The roles that allow a question, each with the reason, which names its group."""
    found: dict[str, str] = {}
    while rest := sorted(roles - found.keys()):
        status = server.review({"groups": rest} | question)
        if not status["allowed"]:
            break
        named = re.search(r'to Group "(.*)"$', status.get("reason", ""))
        if not named:
            return found | {"anybody": ""}
        found[named[1]] = status["reason"]
    return found


def compare_roles(servers: list[Server], question: Json, roles: set[str]) -> list[str]:
    own, peer = (allowing(server, question, roles) for server in servers)
    if "anybody" in own:
        return [f"reckon anybody {describe(question)}"]
    differing = [role for role in own.keys() | peer.keys() if own.get(role) != peer.get(role)]
    sides = {role: "kubernetes" if role not in own else "reckon" if role not in peer else "reason" for role in differing}
    return [f"{side} {role} {describe(question)}" for role, side in sides.items()]


def compare(servers: list[Server], who: str, spec: Json) -> list[str]:
    own, peer = (server.review(spec) for server in servers)
    if own["allowed"] != peer["allowed"]:
        return [f"{'reckon' if own['allowed'] else 'kubernetes'} {who} {describe(spec)}"]
    return [f"reason {who} {describe(spec)}: {own} / {peer}"] if own != peer else []


def place_pod(server: Server) -> None:
    """Gives the node `a` one object of each kind to reach, all named `a`."""
    named, core = {"metadata": {"name": "a"}}, "/api/v1/namespaces/kube-system"
    volumes = [
        {"name": "secret", "secret": {"secretName": "a"}},
        {"name": "map", "configMap": {"name": "a"}},
        {"name": "claim", "persistentVolumeClaim": {"claimName": "a"}},
    ]
    pod = {"nodeName": "a", "serviceAccountName": "a", "containers": [{"name": "c", "image": "i"}], "volumes": volumes}
    volume = {"capacity": {"storage": "1"}, "accessModes": ["ReadWriteOnce"], "csi": {"driver": "d", "volumeHandle": "h"}}
    attachment = {"attacher": "d", "nodeName": "a", "source": {"persistentVolumeName": "a"}}
    pool = {"name": "p", "generation": 1, "resourceSliceCount": 1}
    server.must("/api/v1/nodes", named)
    server.must(f"{core}/serviceaccounts", named)
    server.must(f"{core}/pods", named | {"spec": pod | {"resourceClaims": [{"name": "c", "resourceClaimName": "a"}]}})
    server.must("/api/v1/persistentvolumes", named | {"spec": volume | {"claimRef": {"namespace": "kube-system", "name": "a"}}})
    server.must("/apis/storage.k8s.io/v1/volumeattachments", named | {"spec": attachment})
    server.must("/apis/resource.k8s.io/v1/resourceslices", named | {"spec": {"driver": "d", "nodeName": "a", "pool": pool}})


def node_reviews(resources: set[tuple[str, str]], rules: list[Json]) -> Iterator[Json]:
    used = {(group, name.split("/")[0]) for rule in rules for group in rule["apiGroups"] for name in rule["resources"]}
    for verb, (group, resource) in itertools.product(VERBS, sorted(resources)):
        yield NODE | on(verb, group, resource, "")
        if (group, resource.split("/")[0]) in used:
            for namespace, name in [("", "a"), ("kube-system", "a"), ("kube-system", "b"), ("kube-node-lease", "a")]:
                yield NODE | on(verb, group, resource, namespace, name)
            selected = on(verb, group, resource, "")
            selected["resourceAttributes"]["fieldSelector"] = {"rawSelector": "spec.nodeName=a"}
            yield NODE | selected


def compare_errors(servers: list[Server]) -> Iterator[str]:
    asked, path = on("get", "", "pods", "default"), {"nonResourceAttributes": {"verb": "get", "path": "/"}}
    empty = {"resourceAttributes": {"fieldSelector": {}, "labelSelector": {"requirements": [{"key": "a", "operator": "In"}]}}}
    reviews: list[tuple[str, str, Json]] = [
        ("subjectaccessreviews", "empty", {}),
        ("subjectaccessreviews", "selectors", {"user": "u"} | empty),
        ("selfsubjectaccessreviews", "valid", asked),
        ("selfsubjectaccessreviews", "empty", {}),
        ("namespaces/kube-system/localsubjectaccessreviews", "other-namespace", {"user": "u"} | asked),
        ("namespaces/default/localsubjectaccessreviews", "valid", {"user": "u"} | asked),
        ("namespaces/default/localsubjectaccessreviews", "path", {"user": "u"} | path),
        ("selfsubjectrulesreviews", "empty", {}),
    ]
    for resource, case, spec in reviews:
        answers = [server.send(f"{REVIEWS}/{resource}", {"spec": spec}) for server in servers]
        own, peer = ((answer["status"], answer.get("code"), answer.get("message"), answer.get("details")) for answer in answers)
        if own != peer:
            print(f"{resource} {spec}: {own} / {peer}")
            yield f"{'text' if own[:2] == peer[:2] else 'answer'} {resource} {case}"


def is_aggregated(server: Server) -> bool:
    """A controller copies the rules of `view` to `edit`, and from there to `admin`."""
    roles = server.objects(ROLE_LISTS)
    rules = roles["admin"].get("rules") or []
    return all(rule in rules for part in ("view", "edit", "admin") for rule in roles[f"system:aggregate-to-{part}"]["rules"])


def expected(peer_minor: int) -> set[str]:
    differences: set[str] = set()
    applies = True
    for line in Path(__file__).with_suffix(".txt").read_text().splitlines():
        if section := re.fullmatch(r"\[before 1\.(\d+)\]", line):
            applies = peer_minor < int(section[1])
        elif applies and line and not line.startswith("#"):
            differences.update(" ".join(words) for words in itertools.product(*(word.split(",") for word in line.split())))
    return differences


def main() -> None:
    started = time.monotonic()
    servers = [Server("reckon", Path(os.environ["KUBECONFIG"])), Server("kubernetes", Path(sys.argv[1]))]
    known = expected(int(servers[1].must("/version")["minor"].rstrip("+")))
    for server in servers:
        until("the aggregation of the role admin", functools.partial(is_aggregated, server), 60)
    resources = servers[0].resources() & servers[1].resources()
    own, peer = (server.objects(ROLE_LISTS) for server in servers)
    roles = own.keys() & peer.keys()
    found = {f"{side} role {name}" for side, all_roles in [("reckon", own), ("kubernetes", peer)] for name in all_roles.keys() - roles}
    found = {line for line in found if not line.startswith("reckon role reckon:")}
    bindings = [server.objects([path.replace("roles", "rolebindings") for path in ROLE_LISTS]) for server in servers]
    for name, binding in bindings[1].items():
        if any(bindings[0].get(name, {}).get(field) != binding.get(field) for field in ("roleRef", "subjects")):
            found.add(f"binding {name}")
    for server in servers:
        place_pod(server)
        # This role is bound to the group of its name already. With two bindings, kube-apiserver's reason names either at random.
        for role in sorted(roles - {"system:monitoring"}):
            bind(server, role)
    # kube-apiserver authorizes from caches, which take a moment.
    time.sleep(1)
    found.update(compare_errors(servers))

    asked = questions(resources, [all_roles[name] for all_roles in (own, peer) for name in sorted(roles)])
    by_node = list(node_reviews(resources, own["system:node"]["rules"]))
    with ThreadPoolExecutor(THREADS) as pool:
        found.update(*pool.map(lambda question: compare_roles(servers, question, roles), asked))
        found.update(*pool.map(lambda spec: compare(servers, "node", spec), by_node))

    for line in sorted(found - known):
        print(f"unexpected difference: {line}")
    for line in sorted(known - found):
        print(f"listed difference not seen: {line}")
    print(
        f"access-reviews: {len(asked)} questions for each of {len(roles)} roles, and {len(by_node)} for a node, in "
        f"{time.monotonic() - started:.0f} s: {len(found & known)} listed differences, {len(found ^ known)} failures"
    )
    sys.exit(1 if found != known else 0)


if __name__ == "__main__":
    main()
