#!/usr/bin/env python3
"""The guards of --apply-to, and what a real Kubernetes needs of it: apply_to.py RECKON. Run it inside .ci/isolated."""

import json
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import clusters
from lab.api import Json
from mirror import revision, shows
from peer import Peer, start

APPLY = "--apply-to admin.kubeconfig"
SHOP = "/api/v1/namespaces/shop"


def settled(peer: Peer) -> int:
    """The mirror's revision, once it has all that was written."""
    name = peer.source.send("POST", "/api/v1/namespaces/kube-public/configmaps", {"metadata": {"generateName": "mark-"}})["metadata"]["name"]
    return int(revision(peer, f"-n kube-public configmap/{name}", "true"))


def create(peer: Peer, version: str, kind: str, name: str, **fields: object) -> Json:
    Path("object.json").write_text(json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}} | fields))
    return dict(json.loads(peer.source.run("kubectl -n shop create -f object.json -o json 2>/dev/null")))


def claim(peer: Peer, name: str, policy: str) -> None:
    spec = {"accessModes": ["ReadWriteOnce"]}
    create(peer, "v1", "PersistentVolume", name, spec=spec | {"capacity": {"storage": "1Mi"}, "persistentVolumeReclaimPolicy": policy, "csi": {"driver": "a.test", "volumeHandle": name}})
    create(peer, "v1", "PersistentVolumeClaim", name, spec=spec | {"resources": {"requests": {"storage": "1Mi"}}, "volumeName": name})
    shows(peer.mirror, f"kubectl -n shop get pvc {name}", "Bound")


def a_namespace_returns_with_new_uids(peer: Peer) -> None:
    source = peer.source
    source.run("""kubectl create namespace shop; kubectl -n shop create job once --image a; kubectl -n shop create deployment web --image a
        kubectl -n shop create service nodeport web --tcp 80 --node-port 8080; kubectl -n shop create secret generic login --from-literal a=b""")
    create(peer, "networking.k8s.io/v1", "NetworkPolicy", "old", spec={"podSelector": {}, "ingress": [{"from": [{"ipBlock": {"cidr": "192.0.2.5/24"}}]}]})
    claim(peer, "data", "Retain")
    owner = {"apiVersion": "v1", "kind": "Service", "name": "web", "uid": source.get(f"{SHOP}/services/web")["metadata"]["uid"]}
    owned = [f"{SHOP}/secrets/login", f"{SHOP}/persistentvolumeclaims/data"]
    for path in owned:
        source.send("PATCH", path, {"metadata": {"ownerReferences": [owner]}})
    source.send("PATCH", f"{SHOP}/serviceaccounts/default", {"imagePullSecrets": [{"name": "login"}]})
    good = settled(peer)
    source.run("kubectl delete namespace shop")
    settled(peer)
    done = peer.mirror.run(f"reckon restore -n shop --at {good} {APPLY}")
    assert max(done.index("created secrets/"), done.index("created persistentvolumeclaims/")) < done.index("created services/"), done
    service = source.get(f"{SHOP}/services/web")
    assert service["spec"]["ports"][0]["nodePort"] == 8080
    assert all(source.get(path)["metadata"]["ownerReferences"] == [owner | {"uid": service["metadata"]["uid"]}] for path in owned)
    assert source.get(f"{SHOP}/serviceaccounts/default")["imagePullSecrets"] and source.get(owned[0])["data"] == {"a": "Yg=="}
    shows(source, "kubectl -n shop get pvc,netpol,pods", "Bound.*/old.*once-.*web-")


def a_volume_is_retained_before_its_claim_goes(peer: Peer) -> None:
    claim(peer, "newer", "Delete")
    created = revision(peer, "-n shop pvc/newer", '.change == "created"')
    peer.source.run("""kubectl -n shop create rolebinding dev --clusterrole admin --user dev
        kubectl config view --raw -o json | jq '.users[0].user.as = "dev"' >dev.kubeconfig""")
    shows(peer.mirror, f"reckon undo {created} --apply-to dev.kubeconfig", "nothing was changed.*forbidden", code=1)
    shows(peer.mirror, f"reckon undo {created} {APPLY}", "persistentvolumes/newer.*deleted persistentvolumeclaims/shop/newer")
    shows(peer.source, "kubectl get pv newer", "Retain +Released")


def an_immutable_object_is_replaced(peer: Peer) -> None:
    good = settled(peer)
    peer.source.run("kubectl -n shop delete rolebinding dev; kubectl -n shop create rolebinding dev --clusterrole view --user dev")
    settled(peer)
    peer.mirror.run(f"reckon restore -n shop rolebinding/dev --at {good} {APPLY}")
    shows(peer.source, "kubectl -n shop get rolebinding dev", "ClusterRole/admin")


def a_stop_half_way_says_what_was_done(peer: Peer) -> None:
    peer.source.run("kubectl create secret generic a; kubectl create secret generic b")
    good = settled(peer)
    peer.source.run("kubectl delete secret a b; kubectl create quota one --hard secrets=1")
    shows(peer.mirror, "kubectl get quota one", "0/1")
    command = f"reckon restore -n default secrets --at {good} {APPLY}"
    shows(peer.mirror, command, "created secrets/default/a.*not finished: secrets/default/b.*exceeded quota", code=1)
    peer.source.run("kubectl delete quota one")
    settled(peer)
    shows(peer.mirror, command, ": 1\n  created secrets/default/b")


def a_printed_deletion_has_the_right_name(peer: Peer) -> None:
    good = settled(peer)
    create(peer, "rbac.authorization.k8s.io/v1", "Role", "a\x1b'\u202e b")
    settled(peer)
    shows(peer.mirror, f"reckon restore -n shop roles --at {good} {APPLY} --dry-run", "deleted rbac")
    peer.mirror.run(f"reckon restore -n shop roles --at {good} 2>steps")
    assert "\x1b" not in Path("steps").read_text()
    shows(peer.source, "grep '^  kubectl' steps | bash -e; kubectl -n shop get roles", "deleted.*No resources")


def only_the_recorded_values_of_the_mirrored_cluster_are_changed(peer: Peer) -> None:
    peer.source.run("kubectl create configmap price; kubectl label configmap price euro=0; kubectl create configmap new")
    labelled, created = revision(peer, "configmap/price", '.change == "updated"'), revision(peer, "configmap/new", "true")
    Path("other").mkdir()
    with clusters.up("reckon", Path("other").resolve(), "--servers=1", "--agents=0") as other:
        shows(peer.mirror, f"reckon undo {labelled} --apply-to {other}", "is not the mirrored cluster", code=1)
        shows(peer.mirror, f"reckon restore -n default --at 0s --kubeconfig {other} {APPLY}", "needs a mirror", code=1)
    shows(peer.mirror, f"reckon undo {labelled} --apply-to $KUBECONFIG", "read-only mirror", code=1)
    peer.kill_mirror()
    peer.source.run("kubectl label --overwrite configmap price new euro=5")
    peer.spawn("reckon", "mirror", "--kubeconfig=admin.kubeconfig", "--exclude=namespace/default", wait=True)
    shows(peer.mirror, "reckon status", "Excluded namespaces: default.*Not up to date: [^\n]*configmaps@default")
    shows(peer.mirror, f"reckon undo {labelled} {APPLY}", "nothing was changed.*labels/euro no longer has the recorded value", code=1)
    shows(peer.mirror, f"reckon undo {created} {APPLY}", "nothing was changed.*changed since", code=1)
    peer.source.run("kubectl -n shop delete secret login")
    deleted = revision(peer, f"-n shop secret/login --since {created}", '.change == "deleted"')
    shows(peer.mirror, f"reckon undo {deleted} {APPLY}", "did not record.*: 0\n", code=1)


if __name__ == "__main__":
    with start(sys.argv[1], [{"level": "None"}], "--service-node-port-range=8000-32767") as cluster:
        cluster.start_mirror("admin.kubeconfig", "--secret-values")
        for part in [a_namespace_returns_with_new_uids, a_volume_is_retained_before_its_claim_goes, an_immutable_object_is_replaced,
                     a_stop_half_way_says_what_was_done, a_printed_deletion_has_the_right_name, only_the_recorded_values_of_the_mirrored_cluster_are_changed]:
            part(cluster)
            print("ok:", part.__name__, flush=True)
