"""Sends the same mutated objects to both API servers. The samples are those of the recorded exchanges.

create    one field of a real object is changed, removed, or added from its schema; a dry run
update    the same as a dry-run update of the stored object, which meets the rules of immutability
managers  applies by three managers, updates and three kinds of patch, one after another on one object
kubectl   client-side and server-side `kubectl apply` in turn, on one object
custom    an instance generated from a real definition's schema, with its defaults and CEL rules
"""

import collections
import copy
import json
import random
import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import accepted
from cluster import APPLY, MERGE, STRATEGIC, Cluster, Json, differences, prefix
from mutations import Mutator
from result import Result

FAMILIES = ["create", "update", "managers", "kubectl", "custom"]
EXCHANGES = Path(__file__).resolve().parents[1] / "data/exchanges"
CRD = "CustomResourceDefinition"
# Once stored, these make a control plane call out, delete files, or treat other cases differently.
DRY_ONLY = {
    CRD,
    "APIService",
    "ValidatingWebhookConfiguration",
    "MutatingWebhookConfiguration",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionPolicyBinding",
    "PersistentVolume",
    "Namespace",
    "ResourceQuota",
    "LimitRange",
    "FlowSchema",
}
ALLOCATED = {
    "uid",
    "authentication.kubernetes.io/credential-id",
    "resourceVersion",
    "creationTimestamp",
    "time",
    "lastTransitionTime",
    "lastPhaseTransitionTime",
    "nodePort",
    "healthCheckNodePort",
    "clusterIP",
    "clusterIPs",
    "controller-uid",
    "batch.kubernetes.io/controller-uid",
}
MANAGERS = ("one", "two", "three")
Exchange = tuple[str, str, str, Json, str]  # What was changed, method, path, body and content type.


def load() -> Iterator[Json]:
    """The objects that kube-apiserver created, apart from the answers to reviews."""
    for file in sorted(EXCHANGES.glob("*/*.json")):
        for step in json.loads(re.sub(r"\$\{[^}]*\}", "api", file.read_text())).get("steps", []):
            body = step.get("body")
            is_created = step.get("method") == "POST" and step.get("expect", {}).get("status") == 201
            if is_created and isinstance(body, dict) and {"apiVersion", "kind"} <= body.keys() and "name" in body.get("metadata", {}):
                yield body


def mask(value: Json) -> Json:
    if isinstance(value, dict):
        return {k: bool(v) and v != "None" if k in ALLOCATED else mask(v) for k, v in value.items()}
    if isinstance(value, str) and value.startswith("kube-api-access-"):
        return "kube-api-access"
    return [mask(item) for item in value] if isinstance(value, list) else value


def outcome(code: int, answer: Json) -> Json:
    """Leaves out what controllers write, because that races with the requests."""
    if code >= 300:
        return {"verdict": "conflict" if code == 409 else "refused"}
    obj = mask(answer)
    meta = obj["metadata"]
    meta["managedFields"] = {
        f"{m['manager']} {m['operation']}": m.get("fieldsV1") for m in meta.get("managedFields", []) if m["manager"].startswith((*MANAGERS, "kubectl"))
    }
    for key in ("deployment.kubernetes.io/revision", "autoscaling.alpha.kubernetes.io/conditions", "node.alpha.kubernetes.io/ttl"):
        meta.setdefault("annotations", {}).pop(key, None)
    meta.pop("resourceVersion", None)
    return obj | {"status": None, "verdict": "accepted"} | ({"rules": None} if "aggregationRule" in obj else {})


def compare(subject: str, answers: list[tuple[int, Json]], mutation: str = "") -> list[str]:
    theirs = outcome(*answers[0])
    ours = outcome(*answers[-1])
    if theirs["verdict"] == ours["verdict"]:
        return [accepted.describe(f"{subject} {path}", a, b) for path, a, b in differences(theirs, ours)]
    verdicts = [f"{code} {answer.get('message', '').split('invalid: ')[-1]}"[:300] for code, answer in answers]
    return [accepted.describe(f"{subject} verdict", verdicts[0], verdicts[-1]) + (f" after {mutation}" if mutation else "")]


def wording(answers: list[tuple[int, Json]]) -> list[str]:
    """The texts of two refusals, if they differ."""
    texts = [answer.get("message") for code, answer in answers if code >= 300]
    if len(texts) < len(answers) or texts[0] == texts[-1]:
        return []
    return [accepted.describe(f"a refusal with {answers[0][0]}", texts[0], texts[-1])]


def kubectl(side: Cluster, flags: str, obj: Json) -> tuple[int, Json]:
    command = f"kubectl --kubeconfig {side.kubeconfig} --cache-dir {side.folder}/cache -n api apply -f - -o json --show-managed-fields {flags}"
    done = subprocess.run(command.split(), input=json.dumps(obj), capture_output=True, text=True, timeout=300, check=False)
    return (409 if "conflict" in done.stderr else 400, {"message": done.stderr}) if done.returncode else (200, json.loads(done.stdout))


class Api:
    def __init__(self, sides: list[Cluster]) -> None:
        self.sides = sides
        self.peer_minor = sides[0].peer_minor
        self.schemas: Json = {}  # By reference, and by version and kind.
        self.paths: dict[tuple[str, str], str] = {}
        self.samples: dict[tuple[str, str], list[Json]] = collections.defaultdict(list)
        self.custom: list[tuple[str, str]] = []
        self.both("POST", "/api/v1/namespaces", {"metadata": {"name": "api"}})
        objects = list(load())
        for obj in objects:
            if obj["kind"] == CRD:
                obj["spec"] = obj["spec"] | {"conversion": {"strategy": "None"}}
                self.define(obj)
        for version in sorted({o["apiVersion"] for o in objects} - {version for version, _ in self.custom}):
            self.discover(version)
        for obj in objects:
            if (obj["apiVersion"], obj["kind"]) in self.paths and len(json.dumps(obj)) < 9000:
                self.samples[obj["apiVersion"], obj["kind"]].append(obj)
        time.sleep(10)

    def both(self, method: str, path: str, body: Json = None, content: str = "application/json") -> list[tuple[int, Json]]:
        return [kubectl(side, path, body) if method == "kubectl" else side.send(method, path, body, content) for side in self.sides]

    def serve(self, version: str, kind: str, plural: str, namespaced: bool) -> None:
        self.paths[version, kind] = f"{prefix(version)}{'/namespaces/api' * namespaced}/{plural}"

    def define(self, crd: Json) -> None:
        spec = crd["spec"]
        path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        if all(code == 201 for code, _ in self.both("POST", path, crd)):
            for version in filter(lambda v: v["served"], spec["versions"]):
                key = (f"{spec['group']}/{version['name']}", spec["names"]["kind"])
                self.serve(*key, spec["names"]["plural"], spec["scope"] == "Namespaced")
                self.schemas[key] = version["schema"]["openAPIV3Schema"]
                self.custom += [key] * version["storage"] * (4 if "x-kubernetes-validations" in json.dumps(version) else 1)

    def discover(self, version: str) -> None:
        for name, schema in self.sides[0].send("GET", "/openapi/v3" + prefix(version))[1].get("components", {}).get("schemas", {}).items():
            self.schemas[f"#/components/schemas/{name}"] = schema
            for gvk in schema.get("x-kubernetes-group-version-kind", []):
                self.schemas.setdefault((f"{gvk['group']}/{gvk['version']}".lstrip("/"), gvk["kind"]), schema)
        for resource in self.sides[0].send("GET", prefix(version))[1].get("resources", []):
            if "/" not in resource["name"]:
                self.serve(version, resource["kind"], resource["name"], resource["namespaced"])

    @staticmethod
    def renamed(sample: Json, name: str) -> Json:
        obj = copy.deepcopy(sample)
        meta = obj["metadata"] = {key: obj["metadata"][key] for key in ("name", "labels", "annotations") if key in obj["metadata"]}
        obj.pop("status", None)
        if obj["kind"] == CRD:
            obj["spec"]["group"] = f"{name}.example.com"
            meta["name"] = f"{obj['spec']['names']['plural']}.{name}.example.com"
        elif obj["kind"] != "APIService":
            meta["name"] = name
        return obj

    def sample(self, m: Mutator, name: str, stored: bool) -> Json:
        keys = sorted(key for key in self.samples if not (stored and key[1] in DRY_ONLY))
        obj = self.renamed(m.one(*self.samples[m.random.choices(keys, [len(self.samples[key]) ** 0.6 for key in keys])[0]]), name)
        if stored and obj["kind"] in ("Deployment", "StatefulSet", "ReplicaSet", "ReplicationController", "Job", "CronJob"):
            obj["spec"] |= {"suspend": True} if "Job" in obj["kind"] else {"replicas": 0}
        if stored:
            # A default class would change the objects of other cases, and on one side a moment before the other.
            annotations = obj["metadata"].get("annotations", {})
            annotations |= {key: "false" for key in annotations if key.endswith("/is-default-class")}
            obj |= {"globalDefault": False} if obj.get("globalDefault") else {}
        return obj

    def exchanges(self, family: str, m: Mutator, obj: Json) -> Iterator[Exchange]:
        collection = self.paths[obj["apiVersion"], obj["kind"]]
        plain = "application/json"
        item = f"{collection}/{obj['metadata']['name']}"
        dry = "?dryRun=All&fieldManager=two"
        if family == "kubectl":
            yield "as it is", family, "", obj, plain
            for flags in ("", "--server-side", m.one("", "--server-side", "--server-side --field-manager=two")):
                what, changed, _ = m.mutate(obj, gentle=True)
                yield what, family, flags, changed, plain
            return
        if family in ("create", "custom"):
            yield "as it is", "POST", collection + dry, obj, plain
            for _ in range(10):
                what, changed, _ = m.mutate(obj)
                yield m.one(*[(what, "POST", collection + dry, changed, plain)] * 3, (what, "PATCH", item + dry, changed, APPLY))
            return
        yield m.one(("as it is", "POST", collection + "?fieldManager=one", obj, plain), *[("as it is", "PATCH", item + "?fieldManager=one", obj, APPLY)] * 2)
        for _ in range(10):
            what, changed, operation = m.mutate(obj, gentle=family == "managers")
            path = item + (dry if family == "update" else f"?fieldManager={m.one(*MANAGERS)}")
            ways = [
                ("PUT", path, changed, plain),
                ("PATCH", path, [operation], "application/json-patch+json"),
                ("PATCH", path, changed, MERGE),
                ("PATCH", path, m.part(changed, directives=True), STRATEGIC),
            ]
            ways += [("PATCH", path + force, body, APPLY) for force in ("", "&force=true") for body in (changed, m.part(changed)) if family == "managers"] * 2
            method, target, body, content = m.one(*ways)
            yield what, method, target, body, content

    def case(self, family: str, seed: int) -> Result:
        m = Mutator(random.Random(f"{family}{seed}"), self.schemas)
        name = f"r{random.getrandbits(24):x}"
        if family == "custom":
            version, kind = key = m.one(*self.custom)
            obj = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": m.generate(self.schemas[key].get("properties", {}).get("spec", {}))}
        else:
            obj = self.sample(m, name, stored=family != "create")
        result = Result(family, seed)
        for what, method, path, body, content in self.exchanges(family, m, obj):
            answers = self.both(method, path, body, content)
            found = compare(obj["kind"], answers, what)
            result.steps += 1
            result.log.append(f"{what}: {method} {path} {content} {json.dumps(body)} -> {answers[0][0]}")
            verdict = accepted.judge(family, found, self.peer_minor)
            result.found = verdict.unaccepted
            result.wording += wording(answers)
            has_stored = family in ("managers", "kubectl") or what == "as it is"
            if found and has_stored:
                result.ended_by = verdict.accepted_by
            elif what == "as it is" and answers[0][0] >= 300:
                result.ended_by = "both sides refuse the sample"
            if result.found or result.ended_by:
                break
        if family in ("update", "managers", "kubectl"):
            self.both("DELETE", f"{self.paths[obj['apiVersion'], obj['kind']]}/{name}")
        return result
