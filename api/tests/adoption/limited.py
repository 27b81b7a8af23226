#!/usr/bin/env python3
"""A user of two namespaces mirrors a real Kubernetes through a proxy, with an exec plugin: limited.py RECKON. Run it inside .ci/isolated."""

import contextlib
import http.server
import json
import os
import select
import socket
import ssl
import sys
import threading
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab.api import Api, Json
from lab.failure import Failure
from mirror import revision, shows
from peer import Peer, start

TOOLS = {
    "client": "helm template client chart --set tag=$tag | kubectl -n shop apply -f -",
    "server": "helm template server chart --set tag=$tag | kubectl -n shop apply --server-side --field-manager pipeline -f -",
    "helm": "helm upgrade --install helm chart -n shop --set tag=$tag",
}
TEMPLATE = """apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME}
spec:
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec: {nodeName: node, terminationGracePeriodSeconds: 0, containers: [{name: app, image: "app:{{ .Values.tag }}"}]}
""".replace("NAME", '"{{ .Release.Name }}"')
PLUGIN = """#!/bin/sh
echo >>logins
[ -e token ] || { echo private-output >&2; exit 1; }
jq -n --rawfile token token '{apiVersion: "client.authentication.k8s.io/v1", kind: "ExecCredential", status: {$token}}'
"""
WIDGETS = Path(__file__).resolve().with_name("workloads.yaml")


def start_proxy(scheme: str, port: int) -> str:
    class Tunnel(http.server.BaseHTTPRequestHandler):
        def do_CONNECT(self) -> None:
            with socket.create_connection(("127.0.0.1", port)) as far, contextlib.suppress(OSError):
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                while data := (side := select.select([self.connection, far], [], [])[0][0]).recv(65536):
                    (self.connection if side is far else far).sendall(data)

    http.server.ThreadingHTTPServer.request_queue_size = 256
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Tunnel)
    if scheme == "https":
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain("pki/apiserver.crt", "pki/apiserver.key")
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"{scheme}://127.0.0.1:{server.server_port}"


def act_as_kubelet(api: Api) -> None:
    while True:
        time.sleep(0.3)
        with contextlib.suppress(OSError, Failure):
            for pod in api.get("/api/v1/namespaces/shop/pods?fieldSelector=status.phase=Pending")["items"]:
                image = pod["spec"]["containers"][0]["image"]
                ready = image != "app:bad"
                state = {"running": {}} if ready else {"waiting": {"reason": "ErrImagePull", "message": f'failed to pull "{image}": not found'}}
                status = {"phase": "Running" if ready else "Pending", "conditions": [{"type": "Ready", "status": str(ready)}],
                          "containerStatuses": [{"name": "app", "image": image, "ready": ready, "state": state}]}
                api.send("PATCH", f"/api/v1/namespaces/shop/pods/{pod['metadata']['name']}/status", {"status": status})


def prepare(peer: Peer) -> None:
    """Only the proxy knows the name in `dev.kubeconfig`."""
    Path("chart/templates").mkdir(parents=True)
    Path("chart/Chart.yaml").write_text("{apiVersion: v2, name: app, version: 0.1.0}")
    Path("chart/templates/app.yaml").write_text(TEMPLATE)
    Path("sign-in").write_text(PLUGIN)
    peer.source.send("POST", "/api/v1/nodes", {"metadata": {"name": "node"}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}})
    peer.source.run(f"""chmod +x sign-in; printf %s "$(kubectl create token default)" >token; kubectl create -f {WIDGETS}
        kubectl create clusterrole widgets --verb '*' --resource '*.example.test'
        for name in shop billing; do
            kubectl create namespace $name
            for role in admin widgets; do kubectl -n $name create rolebinding $role --clusterrole $role --serviceaccount default:default; done
        done
        kubectl -n billing create configmap older""")
    config = json.loads(peer.source.run("kubectl config view --raw -o json"))
    config["clusters"][0]["cluster"]["server"] = "https://kubernetes"
    config["contexts"][0]["context"]["namespace"] = "shop"
    config["users"][0]["user"] = {"exec": {"apiVersion": "client.authentication.k8s.io/v1", "command": "./sign-in", "interactiveMode": "Never"}}
    Path("dev.kubeconfig").write_text(json.dumps(config))
    os.environ.update(HTTPS_PROXY=start_proxy("http", peer.source.connection.https.port), no_proxy="", NO_PROXY="")
    config["clusters"][0]["cluster"]["proxy-url"] = start_proxy("https", peer.source.connection.https.port)
    Path("proxy-url.kubeconfig").write_text(json.dumps(config))
    threading.Thread(target=act_as_kubelet, args=(Api(peer.source.kubeconfig),), daemon=True).start()
    for name, command in TOOLS.items():
        peer.source.run(f"tag=1; {command}; kubectl -n shop set env deployment/{name} DB=production; kubectl -n shop rollout status deployment/{name} --timeout 60s")


def the_scope_is_recorded(peer: Peer) -> None:
    shows(peer.source, "reckon history --kubeconfig dev.kubeconfig", "not Reckon.*reckon mirror", code=1)
    shows(peer.source, "NO_PROXY='*' reckon mirror --kubeconfig proxy-url.kubeconfig -n kube-system", "nothing in the namespace kube-system", code=1)
    shows(peer.source, "reckon mirror --kubeconfig dev.kubeconfig --exclude secrtes", "secrtes is none of its kinds", code=1)
    peer.start_mirror("dev.kubeconfig")
    shows(peer.mirror, "kubectl -n billing get configmaps", "does not record the namespace billing", code=1)
    narrow = peer.mirror.get("/reckon/v1/revision")["revision"]
    peer.kill_mirror()
    peer.start_mirror("dev.kubeconfig", "-n", "shop,billing", "--exclude", "ing")
    peer.source.send("POST", "/apis/example.test/v1/namespaces/billing/widgets", {"apiVersion": "example.test/v1", "kind": "Widget", "metadata": {"name": "w1"}})
    for command, pattern, code in [
        (f"reckon restore -n billing --at {narrow}", "before the recording began", 1),
        (f"reckon undo {revision(peer, '-n billing configmap/older', 'true')}", "before the recording", 1),
        ("kubectl --cache-dir fresh -n billing get widgets", "w1", 0),
        ("kubectl -n shop get ingresses", "does not record", 1),
        ("reckon history -n default", "does not record it: the namespace default", 0),
        ("reckon plan -n shop --delete deployment/helm", "does not record nodes", 1),
        ("reckon status", "mirror of https://kubernetes.*Namespaces: billing, shop", 0),
        ("reckon doctor || true", "source +This is a mirror", 0),
        ("reckon why deployment/helm --kubeconfig dev.kubeconfig", "not Reckon.*--kubeconfig reckon-mirror/admin", 1),
    ]:
        shows(peer.mirror, command, pattern, code)
    advice = peer.mirror.run("reckon status; reckon doctor || true")
    assert "not recoverable" not in advice and "three servers" not in advice, advice
    refused = peer.source.run("""jq -r 'select(.responseStatus.code == 403 and (.verb == "list" or .verb == "watch")).requestURI' audit.log""")
    assert "watch=" not in refused and "limit=" not in refused, refused
    assert len(Path("reckon.log").read_text().splitlines()) < 16


def state(peer: Peer, name: str) -> Json:
    """All that the result of a later apply depends on."""
    found = peer.source.get(f"/apis/apps/v1/namespaces/shop/deployments/{name}")
    owners = {(it["manager"], it["operation"]): it["fieldsV1"] for it in found["metadata"]["managedFields"] if "subresource" not in it}
    return {"spec": found["spec"], "owners": owners, "applied": found["metadata"]["annotations"].get("kubectl.kubernetes.io/last-applied-configuration")}


def cause(peer: Peer, name: str) -> str:
    command = f"""reckon why -n shop -o json 2>/dev/null | jq -e '.groups[] | select(.key.name == "{name}").diagnosis.causes[0].change
        | select(any(.diff[]; .to == "app:bad")).revision'"""
    shows(peer.mirror, command, r"^\d+$")
    return peer.mirror.run(command).strip()


def deploys(peer: Peer, name: str, tag: int) -> None:
    peer.source.run(f"tag={tag}; {TOOLS[name]}; kubectl -n shop rollout status deployment/{name} --timeout 60s")
    container = state(peer, name)["spec"]["template"]["spec"]["containers"][0]
    assert (container["image"], container["env"]) == (f"app:{tag}", [{"name": "DB", "value": "production"}]), container
    shows(peer.mirror, "reckon why -n shop", ": 0 of")


def an_undo_leaves_no_trace(peer: Peer) -> None:
    for name, command in TOOLS.items():
        by_hand = f"kubectl -n shop set image deployment/{name} app=app:bad"
        for tag, mistake in enumerate([by_hand] if name == "helm" else [by_hand, f"tag=bad; {command}"], 2):
            good = state(peer, name)
            peer.source.run(mistake)
            bad = cause(peer, name)
            peer.mirror.run(f"reckon undo {bad} --apply-to dev.kubeconfig --dry-run")
            assert state(peer, name) != good
            peer.mirror.run(f"reckon undo {bad} --apply-to dev.kubeconfig")
            assert state(peer, name) == good, (state(peer, name), good)
            deploys(peer, name, tag)


def printed_steps_take_over_nothing(peer: Peer) -> None:
    for name in TOOLS:
        peer.source.run(f"kubectl -n shop set env deployment/{name} DB=wrong --dry-run=client -o json | sed -E 's/\"app:[0-9]\"/\"app:bad\"/' | kubectl replace -f -")
        peer.mirror.run(f"reckon undo {cause(peer, name)} >undo.yaml 2>steps")
        peer.source.run("kubectl apply -f undo.yaml; grep '^  kubectl' steps | bash -e")
        deploys(peer, name, 4)
    peer.source.run(f"tag=bad; {TOOLS['helm']}")
    shows(peer.mirror, "reckon undo --release helm -n shop", "helm rollback helm 3 -n shop", code=1)
    peer.source.run("helm rollback helm 3 -n shop")
    deploys(peer, "helm", 5)


def an_expired_login_is_not_tried_in_a_loop(peer: Peer) -> None:
    peer.source.run("rm token logins; kubectl delete serviceaccount default")
    shows(peer.mirror, "reckon status", "gap in all resources")
    time.sleep(16)
    assert len(Path("logins").read_text()) <= 4
    assert "private-output" not in peer.mirror.run("reckon status -o yaml")


if __name__ == "__main__":
    os.environ["NODE_GRACE"] = "1h"
    with start(sys.argv[1], [{"level": "Metadata", "users": ["system:serviceaccount:default:default"]}]) as cluster:
        for part in [prepare, the_scope_is_recorded, an_undo_leaves_no_trace, printed_steps_take_over_nothing, an_expired_login_is_not_tried_in_a_loop]:
            part(cluster)
            print("ok:", part.__name__, flush=True)
