"""The application under test: a web tier, a webhook, two PostgreSQL servers behind a NetworkPolicy, and their clients.

The database `local` has a built-in volume. `shared` has a directory that both nodes see, like an NFS export, so its pod can move.
"""

import base64
import json
import sys
from pathlib import Path
from typing import Any

from lab import processes
from lab.processes import shell
from lab.waiting import until

from . import programs
from .cluster import Cluster
from .machines import OUTSIDE

Json = dict[str, Any]
EXAMPLES = Path(__file__).resolve().parents[3] / "examples"
DATABASES = ["local", "shared"]
WEB_ADDRESS = "10.96.0.80"
SHUTDOWN_S = 8
# A client's name begins with the part of the application that it uses.
CLIENTS = {
    "web.name": "new:web",
    "web.address": f"new:{WEB_ADDRESS}",
    "web.kept": "kept:web",
    "egress.name": "new:api.shop.test",
    "egress.address": f"new:{OUTSIDE}",
    **{f"database.{name}.{kind}": f"{kind}:{name}" for name in DATABASES for kind in ("row", "keptrow")},
}
INTRUDERS = {f"forbidden.{name}": f"intrude:{name}" for name in DATABASES}
START_DATABASE = """[ -d $PGDATA ] || { initdb --no-sync --auth=trust; echo 'host all all all trust' >>$PGDATA/pg_hba.conf; }
exec postgres -c listen_addresses='*' -c unix_socket_directories=/tmp"""


def named(version: str, kind: str, name: str, **fields: object) -> Json:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def selector(name: str) -> Json:
    return {"matchLabels": {"app": name}}


def workload(kind: str, name: str, pod: Json, **spec: object) -> Json:
    template = {"metadata": {"labels": {"app": name}}, "spec": pod}
    return named("apps/v1", kind, name, spec={"selector": selector(name), "template": template, **spec})


def service(name: str, port: Json, **spec: object) -> Json:
    return named("v1", "Service", name, spec={"selector": {"app": name}, "ports": [port], **spec})


def python_pod(folder: Path, *arguments: str, **container: object) -> Json:
    paths = [path for path in ("/usr", "/lib", "/lib64", f"{folder}/app") if Path(path).exists()]
    container |= {
        "name": "main",
        "image": "reckon.local/box:1",
        "command": ["/usr/bin/python3", f"{folder}/app/programs.py", *arguments],
        "env": [{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
        "volumeMounts": [{"name": f"v{index}", "mountPath": path, "readOnly": path != paths[-1]} for index, path in enumerate(paths)],
    }
    return {"containers": [container], "volumes": [{"name": f"v{index}", "hostPath": {"path": path}} for index, path in enumerate(paths)]}


def probe(port: int) -> Json:
    return {"tcpSocket": {"port": port}, "periodSeconds": 1, "timeoutSeconds": 5}


def web_tier(folder: Path) -> list[Json]:
    pod = python_pod(folder, "web", readinessProbe=probe(programs.WEB_PORT), lifecycle={"preStop": {"sleep": {"seconds": 10}}})
    spread = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule", "nodeTaintsPolicy": "Honor"}
    pod["topologySpreadConstraints"] = [spread | {"labelSelector": selector("web"), "matchLabelKeys": ["pod-template-hash"]}]
    return [
        workload("Deployment", "web", pod, replicas=2, strategy={"rollingUpdate": {"maxUnavailable": 0}}),
        named("policy/v1", "PodDisruptionBudget", "web", spec={"minAvailable": 1, "selector": selector("web")}),
        service("web", {"port": programs.WEB_PORT, "nodePort": programs.NODE_PORT}, type="NodePort", clusterIP=WEB_ADDRESS),
    ]


def webhook(folder: Path) -> list[Json]:
    create = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    shell(f"""cd {folder}/app; {create} -subj /CN=ca -keyout ca.key -out ca.crt
        {create} -subj /CN=hook -CA ca.crt -CAkey ca.key -addext subjectAltName=DNS:hook.default.svc -addext basicConstraints=CA:FALSE -keyout - >hook.pem""")
    hook = {
        "name": "hook.shop.test",
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
        "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["limitranges"]}],
        "clientConfig": {
            "caBundle": base64.b64encode((folder / "app/ca.crt").read_bytes()).decode(),
            "service": {"namespace": "default", "name": "hook", "port": programs.WEBHOOK_PORT},
        },
    }
    return [
        workload("DaemonSet", "hook", python_pod(folder, "webhook", f"{folder}/app/hook.pem", readinessProbe=probe(programs.WEBHOOK_PORT))),
        service("hook", {"port": programs.WEBHOOK_PORT}),
        named("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "hook", webhooks=[hook]),
    ]


def database_pod() -> Json:
    container = {
        "name": "main",
        "image": "reckon.local/postgres:1",
        "command": ["sh", "-ec", START_DATABASE],
        "env": [{"name": "PGDATA", "value": "/data/postgres"}],
        "readinessProbe": {"exec": {"command": ["pg_isready"]}, "periodSeconds": 3, "timeoutSeconds": 5},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    security = {"runAsUser": 70, "runAsGroup": 70, "fsGroup": 70, "fsGroupChangePolicy": "OnRootMismatch"}
    # PostgreSQL serves kept connections for the whole grace period.
    return {"containers": [container], "securityContext": security, "terminationGracePeriodSeconds": SHUTDOWN_S}


def export(folder: Path, mode: str) -> Json:
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": [mode], "hostPath": {"path": f"{folder}/export"}, "storageClassName": "export"}
    return named("v1", "PersistentVolume", "export", spec=spec)


def database(name: str, **claim: object) -> list[Json]:
    pod = database_pod()
    claim |= {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    return [
        workload("StatefulSet", name, pod, serviceName=name, volumeClaimTemplates=[{"metadata": {"name": "data"}, "spec": claim}]),
        service(name, {"port": programs.DATABASE_PORT}, clusterIP="None"),
    ]


def clients(folder: Path, name: str, targets: dict[str, str]) -> Json:
    words = [f"{client}@$(NODE)={target}" for client, target in targets.items()]
    return workload("DaemonSet", name, python_pod(folder, "ask", f"{folder}/app/requests", *words))


def client_names(cluster: Cluster) -> set[str]:
    return {f"{name}@{node.name}" for name in [*CLIENTS, *INTRUDERS, "web.nodeport"] for node in cluster.nodes} | {"webhook.write"}


def build_images(folder: Path) -> None:
    shell(f"""cd {folder}; mkdir images app; install -d -o 70 export; cp {programs.__file__} app; touch app/requests
        {EXAMPLES}/assemble-image reckon.local/box:1 images/box.tar true; {EXAMPLES}/postgres/build-image images""")


def apply(cluster: Cluster, *objects: Json) -> None:
    cluster.kubectl("apply --server-side --validate=false -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def deploy(cluster: Cluster) -> None:
    folder = cluster.folder
    apply(cluster, export(folder, "ReadWriteOnce"), *database("local"), *database("shared", storageClassName="export"))
    apply(cluster, *web_tier(folder), *webhook(folder), clients(folder, "client", CLIENTS), clients(folder, "intruder", INTRUDERS))
    # Operations crash this container.
    apply(cluster, workload("DaemonSet", "worker", python_pod(folder, "worker")))
    node_ports = [f"web.nodeport@{node.name}=nodeport:{node.ip}" for node in cluster.nodes]
    cluster.cleanup.enter_context(processes.running(folder / "outside.log", sys.executable, programs.__file__, "ask", f"{folder}/app/requests", *node_ports))
    until("the application", lambda: is_rolled_out(cluster))
    for name in DATABASES:
        query(cluster, name, "create table if not exists rows (id text primary key)")


def forbid_intruders(cluster: Cluster) -> None:
    for name in DATABASES:
        spec = {"podSelector": selector(name), "ingress": [{"from": [{"podSelector": selector("client")}]}]}
        apply(cluster, named("networking.k8s.io/v1", "NetworkPolicy", name, spec=spec))


def query(cluster: Cluster, name: str, sql: str) -> list[str]:
    return cluster.kubectl(f"exec service/{name} -- psql -Atc '{sql}'").split()


def items(cluster: Cluster, words: str) -> list[Json]:
    """Unlike `Cluster.get`, it waits for a server."""
    return list(json.loads(cluster.kubectl(f"get {words} -o json"))["items"])


def is_ready(pod: Json) -> bool:
    return any((it["type"], it["status"]) == ("Ready", "True") for it in pod["status"].get("conditions", []))


def pods(cluster: Cluster) -> list[Json]:
    return list(cluster.get("/api/v1/namespaces/default/pods")["items"])


def is_rolled_out(cluster: Cluster) -> bool:
    web = cluster.get("/apis/apps/v1/namespaces/default/deployments/web")
    is_current = web["status"].get("observedGeneration") == web["metadata"]["generation"] and web["status"].get("updatedReplicas") == 2
    present = pods(cluster)
    staying = [pod for pod in present if is_ready(pod) and "deletionTimestamp" not in pod["metadata"]]
    return is_current and len(staying) == len(present) == 2 + len(DATABASES) + 4 * len(cluster.nodes)
