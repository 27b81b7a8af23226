#!/usr/bin/env python3
"""Mirrors a real Kubernetes under random writes and faults: mirror.py RECKON short|full. Run it inside .ci/isolated."""

import contextlib
import datetime
import http.client
import json
import os
import pathlib
import random
import re
import sys
import threading
import time
import urllib.request
from collections.abc import Iterator

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from lab.api import Api, Json
from lab.failure import Failure
from lab.waiting import until
from peer import Peer, start

MAPS = "/api/v1/namespaces/default/configmaps"
WIDGETS = "/apis/example.test/v1/namespaces/default/widgets"
KINDS = {MAPS: ("v1", "ConfigMap"), WIDGETS: ("example.test/v1", "Widget"), "/api/v1/namespaces/default/serviceaccounts": ("v1", "ServiceAccount")}
COMPARED = [*KINDS, "/api/v1/namespaces", "/api/v1/pods", "/api/v1/services", "/apis/apps/v1/deployments", "/apis/rbac.authorization.k8s.io/v1/clusterroles"]
WRITES = ["create", "update", "patch", "delete", "deletecollection"]
AUDIT_RULES: list[Json] = [{"level": "RequestResponse", "verbs": WRITES, "resources": [{"group": "apps"}]}, {"level": "Metadata", "verbs": WRITES}]
WORKLOADS = pathlib.Path(__file__).resolve().with_name("workloads.yaml")
SEED = int(os.environ.get("SEED", random.randrange(10**6)))
ANN = "kubectl --as ann --as-group system:masters"
FLAGS = ("reader.kubeconfig", "--audit-log=audit.log")


def now() -> str:
    return datetime.datetime.now(datetime.UTC).strftime("%FT%T.%f")[:-3] + "Z"


def shows(api: Api, command: str, pattern: str, code: int = 0) -> None:
    def matches() -> bool:
        output = api.run(command, code)
        if not re.search(pattern, output, re.DOTALL):
            raise Failure(output)
        return True

    until(f"'{command}' shows /{pattern}/", matches, 60)


def lists(api: Api, prefix: str = "") -> Json:
    found = {f"{path}/{item['metadata']['uid']}": item for path in COMPARED for item in api.get(prefix + path)["items"]}
    for item in found.values():
        del item["metadata"]["resourceVersion"]
    return found


def revision(peer: Peer, search: str, condition: str) -> str:
    command = f"reckon export {search} 2>/dev/null | jq -se 'map(select({condition}))[-1].revision'"
    until(f"the mirror has {condition}", lambda: peer.mirror.run(command))
    return peer.mirror.run(command).strip()


def a_bad_rollout_is_found_and_undone(peer: Peer) -> None:
    source, mirror, path = peer.source, peer.mirror, "/apis/apps/v1/namespaces/default/deployments/web"
    good = source.get(path)["spec"]["template"]
    patch = {"spec": {"template": {"spec": {"nodeSelector": {"disk": "none"}, "containers": [{"name": "extra", "image": "bad"}]}}}}
    source.run(f"{ANN} patch deployment web -p '{json.dumps(patch)}'; kubectl annotate deployment web later=kept")
    shows(mirror, "reckon history deployment/web", r"admin as ann by kubectl \(exact\)")
    shows(mirror, "reckon blame deployment/web", r"nodeSelector[^\n]*ann|ann[^\n]*nodeSelector")
    pod = "kubectl get pods -o json | jq -er '.items[] | select(.spec.nodeSelector).metadata.name'"
    shows(mirror, f"reckon why pod/$({pod})", r"admin as ann by kubectl \(exact\)")
    bad = revision(peer, "deployment/web", '.actor.name == "ann"')
    shows(mirror, f"reckon diff deployment/web --since {int(bad) - 1}", "nodeSelector")
    shows(mirror, f"reckon undo {bad} >undo.yaml", "Nothing was changed")
    assert source.get(path)["spec"]["template"] != good
    source.run("kubectl apply -f undo.yaml")
    undone = source.get(path)
    assert undone["spec"]["template"] == good and undone["metadata"]["annotations"]["later"] == "kept", undone


def a_guess_is_marked_and_nothing_is_written(peer: Peer) -> None:
    source, mirror = peer.source, peer.mirror
    source.run(f"kubectl create secret generic password --from-literal a=hunter2 --dry-run=client -o json | {ANN} apply -f -")
    shows(mirror, "reckon history secret/password", r"admin as ann by kubectl \(inferred\)")
    shows(mirror, "reckon export secret/password --format audit", '"username":"".*"reckon.dev/inferred-user":"ann"')
    assert "aHVudGVyMg" not in mirror.run("kubectl get secret password -o json")
    source.run("kubectl delete secret password")
    deletion = revision(peer, "secret/password", '.verb == "delete"')
    shows(mirror, f"reckon undo {deletion}", "did not record", code=1)
    for command in ["kubectl create configmap a", "kubectl delete deployment web", "kubectl create token default", "reckon token create agent"]:
        shows(mirror, command, "read-only mirror", code=1)
    shows(mirror, "reckon plan --delete deployment/web || true", "web-")


def a_deleted_namespace_returns(peer: Peer) -> None:
    source, mirror = peer.source, peer.mirror
    source.run("kubectl create namespace shop; for kind in deployment job; do kubectl -n shop create $kind a --image a; done; kubectl -n shop expose deployment a --port 80")
    shows(source, "kubectl -n shop get pods", "Pending.*Pending")
    source.run(f"{ANN} delete namespace shop")
    shows(mirror, "reckon history -n shop", r"admin as ann \(inferred\) via \S*namespace-controller")
    revision(peer, "namespace/shop", '.change == "deleted"')
    deletion = revision(peer, "namespace/shop", '.actor.name == "ann"')
    mirror.run(f"reckon restore -n shop --before {deletion} >restore.yaml")
    source.run("kubectl apply -f restore.yaml; kubectl -n shop create configmap newer")
    shows(source, "kubectl -n shop get deployments,jobs,services,pods -o name", r"^deployment\S+\njob\S+\nservice/a\n(pod/\S+\n){2}$")
    shows(mirror, f"reckon restore -n shop configmaps --before {deletion}", "kubectl delete -n shop configmaps/newer")


class Churn:
    def __init__(self, peer: Peer) -> None:
        self.peer, self.random = peer, random.Random(SEED)
        self.moments: dict[str, Json] = {}
        self.versions: list[str] = []

    def write(self, api: Api) -> None:
        path, name = self.random.choice(list(KINDS)), f"o{self.random.randrange(8)}"
        method = self.random.choice(["POST", "POST", "PATCH", "PATCH", "DELETE"])
        metadata = {"name": name, "labels": {"n": str(self.random.random())}, "finalizers": self.random.choice([None, None, ["example.test/hold"]])}
        body = {"apiVersion": KINDS[path][0], "kind": KINDS[path][1], "metadata": metadata}
        with contextlib.suppress(OSError, Failure, http.client.HTTPException):
            answer = api.send(method, path if method == "POST" else f"{path}/{name}", None if method == "DELETE" else body)
            if method != "DELETE" and "deletionTimestamp" not in answer["metadata"]:
                self.versions.append(answer["metadata"]["resourceVersion"])

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        stop, api = threading.Event(), Api(self.peer.source.kubeconfig)

        def run() -> None:
            while not stop.wait(0.03):
                self.write(api)

        thread = threading.Thread(target=run)
        thread.start()
        try:
            time.sleep(1)
            yield
        finally:
            stop.set()
            thread.join()

    def add_moments(self, count: int) -> None:
        for _ in range(count):
            with self.writing():
                self.peer.catch_up()
            # Beyond the mirror's delay, so that no earlier change is still on its way.
            time.sleep(1)
            self.add_moment()
        # A gap begins at the last heartbeat that the mirror has stored.
        time.sleep(6)

    def add_moment(self) -> None:
        def is_equal() -> bool:
            before, moment, after, source = lists(self.peer.mirror), now(), lists(self.peer.mirror), lists(self.peer.source)
            for key in before | after | source:
                if not before.get(key) == after.get(key) == source.get(key):
                    raise Failure(f"{after.get(key)} is not {source.get(key)}")
            self.moments[moment] = source
            return True

        until("the mirror equals the source", is_equal, 30)


def lists_equal_the_source_outside_the_gaps(peer: Peer, moments: int) -> None:
    churn, in_gaps = Churn(peer), []
    churn.add_moments(moments)
    with churn.writing():
        peer.kill_mirror()
        in_gaps.append((now(), "recorded late"))
        time.sleep(2)
        peer.start_mirror(*FLAGS)
    churn.add_moments(moments)
    recorded = peer.mirror.run("reckon export -n default 2>/dev/null | jq -r .sourceVersion").split()
    assert len(churn.versions) > 10 and all(recorded.count(version) == 1 for version in churn.versions), "each change is recorded once"

    with churn.writing():
        peer.kill_mirror()
        peer.source.run("kubectl delete configmap replaced; kubectl create configmap replaced; kubectl delete configmap deleted")
        in_gaps.append((now(), "may be missing"))
        horizon = {"revision": peer.source.get(MAPS)["metadata"]["resourceVersion"]}
        urllib.request.urlopen("http://127.0.0.1:22379/v3/kv/compaction", json.dumps(horizon).encode()).close()
        peer.start_mirror(*FLAGS)
    shows(peer.mirror, "reckon history configmap/deleted", r"Z\.\.\S+Z +admin by kubectl \(inferred\) +Found after a gap.*because of a gap")
    churn.add_moments(moments)

    with churn.writing(), peer.apiserver_killed("--audit-webhook-config-file=reckon-mirror/audit-webhook.kubeconfig", "--audit-webhook-batch-max-wait=8s"):
        in_gaps.append((now(), "has a gap"))
        shows(peer.mirror, "kubectl get configmaps", "replaced.*may be out of date")
    churn.add_moments(moments)

    outside = 0
    for moment, expected in churn.moments.items():
        assert lists(peer.mirror, f"/at/{moment}") == expected, moment
        outside += not any(gap["from"] <= moment <= (gap["to"] or moment) for gap in peer.gaps())
    assert outside >= 4 * (moments - 1), (list(churn.moments), peer.gaps())
    print(f"{outside} moments outside the gaps are equal")
    for moment, warning in in_gaps:
        peer.mirror.get(f"/at/{moment}{MAPS}")
        assert warning in peer.mirror.warning, (moment, peer.gaps())


def a_late_author_is_joined_and_secrets_are_sealed(peer: Peer) -> None:
    peer.kill_mirror()
    archive = pathlib.Path("archive").resolve().as_uri()
    peer.start_mirror("reader.kubeconfig", "--secret-values", f"--archive={archive}")
    source, mirror = peer.source, peer.mirror
    # A batch may follow one of them at once, but not both.
    source.run("for name in a b; do kubectl --as bob --as-group system:masters create secret generic $name --from-literal a=hunter2; sleep 3; done")
    shows(mirror, "reckon history -A --user bob", r"(admin as bob by kubectl \(inferred\).*){2}")
    source.run("kubectl delete secret a")
    deletion = revision(peer, "secret/a", '.verb == "delete"')
    shows(mirror, f"reckon undo {deletion}", "--show-secrets", code=1)
    shows(mirror, f"reckon undo {deletion} --show-secrets", "aHVudGVyMg")
    mirror.run("grep -r aHVudGVyMg reckon-mirror", code=1)
    shows(mirror, f"reckon history --backup {archive} deployment/web", "ann")
    mirror.run(f"reckon verify; reckon backup verify --backup {archive}; reckon retention set --renewals 1s")
    fork = peer.spawn("reckon", "fork", "--kubeconfig", str(mirror.kubeconfig), "--data-dir=fork")
    shows(source, "kubectl --kubeconfig fork/admin.kubeconfig scale deployment web --replicas 2", "scaled")
    fork.kill()


def a_failed_list_is_no_deletion(peer: Peer) -> None:
    source, before = peer.source, lists(peer.mirror)
    peer.kill_mirror()
    pathlib.Path("reckon-mirror/mirror-position.json").unlink()
    source.run("""kubectl patch clusterrole reader --type json -p '[{"op": "add", "path": "/rules/0/apiGroups", "value": [""]}]'""")
    peer.process = peer.spawn("reckon", "mirror", "--kubeconfig", *FLAGS)
    shows(peer.mirror, "reckon status || true", r"gap in \d+ resources.*forbidden")
    assert lists(peer.mirror) == before
    source.run("""kubectl get widgets -o name | xargs -r kubectl patch --type merge -p '{"metadata": {"finalizers": null}}'
        kubectl delete crd widgets.example.test
        kubectl patch clusterrole reader --type json -p '[{"op": "add", "path": "/rules/0/apiGroups", "value": ["*"]}]'""")
    peer.catch_up()
    shows(peer.mirror, "reckon history widgets/first", "Found after a gap +deleted")
    peer.kill_mirror()
    shows(source, "timeout 60 reckon mirror --data-dir fork", "holds no mirror", code=1)
    server = "reckon server --name mirror --initial-cluster mirror=127.0.0.1:6490 --data-dir . --ca pki/ca.crt --cert pki/server.crt --key pki/server.key"
    shows(source, f"cd reckon-mirror; timeout 60 {server}", "holds a mirror", code=1)


def main(program: str, form: str) -> None:
    print(f"SEED={SEED}")
    # Without its cache, a watch of ConfigMaps expires when etcd is compacted.
    with start(program, AUDIT_RULES, "--watch-cache-sizes=configmaps#0") as peer:
        peer.source.run("""kubectl create clusterrole reader --verb get,list,watch --resource '*.*'
            kubectl create clusterrolebinding reader --clusterrole reader --serviceaccount default:default
            kubectl config view --raw -o json | jq --arg token "$(kubectl create token default)" '.users[0].user = {$token}' >reader.kubeconfig
            kubectl create configmap deleted; kubectl create configmap replaced""")
        peer.start_mirror(*FLAGS)
        peer.source.run(f"kubectl create -f {WORKLOADS}")
        until("widgets are served", lambda: peer.source.send("POST", WIDGETS, {"apiVersion": "example.test/v1", "kind": "Widget", "metadata": {"name": "first"}}))
        shows(peer.mirror, "kubectl get widgets", "first")
        a_bad_rollout_is_found_and_undone(peer)
        a_guess_is_marked_and_nothing_is_written(peer)
        if form == "full":
            a_deleted_namespace_returns(peer)
        lists_equal_the_source_outside_the_gaps(peer, 6 if form == "full" else 2)
        if form == "full":
            a_late_author_is_joined_and_secrets_are_sealed(peer)
            a_failed_list_is_no_deletion(peer)
        own = [line for line in pathlib.Path("audit.log").read_text().splitlines() if '"username":"system:serviceaccount:default:default"' in line]
        assert all("selfsubjectaccessreviews" in line for line in own), "the mirror tried to write"


if __name__ == "__main__":
    main(*sys.argv[1:])
