"""The cluster that Argo CD manages: Reckon with simulated nodes, or a real Kubernetes control plane with a mirror."""

import contextlib
import functools
import json
import os
import shlex
import ssl
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lab import clusters, processes, waiting
from lab.failure import Failure, require
from lab.https import Connection

Json = dict[str, Any]
KUBERNETES = Path(__file__).resolve().parents[3] / "simulations/benchmarks/peers/cluster.sh"
PATIENCE_S = 180
ADMIN = "admin"
# This user makes the mistakes, and the administrator repairs them.
OPERATOR = "ops"
# This user makes another change at the same time.
COLLEAGUE = "colleague"

# No command of the judge may fail, also while it waits.
until = functools.partial(waiting.until, seconds=PATIENCE_S, tolerated=())


@dataclass(frozen=True)
class Output:
    code: int
    # Both streams, in their order.
    text: str


def run(command: str, folder: Path, kubeconfig: Path | None = None, stdin: str = "") -> Output:
    environment = os.environ | {"KUBECONFIG": str(kubeconfig or "")}
    words = ["bash", "-e", "-o", "pipefail", "-c", command]
    try:
        done = subprocess.run(
            words, cwd=folder, env=environment, input=stdin, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=2 * PATIENCE_S, check=False
        )
    except subprocess.TimeoutExpired as error:
        raise Failure(f"{command} did not end") from error
    return Output(done.returncode, done.stdout)


def must(command: str, folder: Path, kubeconfig: Path | None = None, stdin: str = "") -> str:
    output = run(command, folder, kubeconfig, stdin)
    require(output.code == 0, f"{command} exited with {output.code}: {output.text}")
    return output.text.strip()


class Cluster:
    """Reckon, with one server and an archive. `reckon` must be on the PATH."""

    has_nodes = True

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.processes = contextlib.ExitStack()
        self.data = folder / "data"
        # The administrator's access to history.
        self.history_kubeconfig = self.kubeconfig(ADMIN)

    def kubeconfig(self, user: str) -> Path:
        return self.folder / f"{user}.kubeconfig"

    def start(self) -> None:
        """Starts the cluster in `self.data`, or continues it."""
        flags = ["--servers=1", "--agents=0", "--simulated-nodes=2", f"--archive=file://{self.folder}/backups"]
        admin = self.processes.enter_context(clusters.up("reckon", self.data, *flags))
        self.kubeconfig(ADMIN).write_text(admin.read_text())
        if (key := self.data / "pki/recovery.key").exists():
            key.rename(self.folder / "recovery.key")
        self.connect()

    def stop_after_backup(self) -> None:
        end = self.revision()
        until("the backup to have every change", lambda: self.get("/reckon/v1/status")["recovery"]["revision"] >= end)
        self.processes.close()

    def connect(self) -> None:
        self.tls = clusters.client_tls(self.kubeconfig(ADMIN))
        self.address = clusters.address(self.kubeconfig(ADMIN))

    def add_people(self) -> None:
        self.kubectl("create clusterrolebinding staff --clusterrole cluster-admin --group staff")
        for user in (OPERATOR, COLLEAGUE):
            self.kubeconfig(user).write_text(self.credentials(user))

    def credentials(self, user: str) -> str:
        return self.reckon(f"kubeconfig --user {user} --group staff 2>/dev/null")

    def add_service_account(self, namespace: str, name: str) -> Path:
        """Makes the account a user of `kubectl`, and returns its kubeconfig."""
        config = json.loads(self.kubectl("config view --raw -o json"))
        config["users"][0]["user"] = {"token": self.kubectl(f"-n {namespace} create token {name} --duration 12h")}
        config["contexts"][0]["context"]["namespace"] = namespace
        self.kubeconfig(name).write_text(json.dumps(config))
        return self.kubeconfig(name)

    def kubectl(self, arguments: str, user: str = ADMIN, stdin: str = "") -> str:
        return must(f"kubectl {arguments}", self.folder, self.kubeconfig(user), stdin)

    def apply(self, manifest: Json, user: str = ADMIN) -> None:
        self.kubectl("apply -f -", user, json.dumps(manifest))

    def patch(self, target: str, patch: Json, user: str = ADMIN) -> None:
        self.kubectl(f"patch {target} --type merge -p {shlex.quote(json.dumps(patch))}", user)

    def reckon(self, arguments: str) -> str:
        return must(f"reckon {arguments}", self.folder, self.history_kubeconfig)

    def history(self, search: str) -> list[Json]:
        return list(json.loads(self.reckon(f"history {search} -o json 2>/dev/null"))["items"])

    def request(self, tls: ssl.SSLContext, method: str, path: str, body: Json | None = None, headers: dict[str, str] | None = None) -> Json:
        """Returns an empty object for 404. Polling with kubectl would take most of the machine."""
        with contextlib.closing(Connection(self.address, tls, limit_s=60)) as connection:
            response = connection.request(method, path, body, headers)
        require(response.code in (200, 404), f"{method} {path}: {response}")
        return dict(response.body) if response.code == 200 else {}

    def get(self, path: str) -> Json:
        return self.request(self.tls, "GET", path)

    def revision(self) -> int:
        return int(self.get("/reckon/v1/revision")["revision"])


class MirroredKubernetes(Cluster):
    """It has no node and no provisioner, so its pods and claims stay pending. `reckon` asks the mirror."""

    has_nodes = False

    def start(self) -> None:
        rule = {"level": "RequestResponse", "verbs": ["create", "update", "patch", "delete", "deletecollection"]}
        policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"], "rules": [rule]}
        (self.folder / "policy.json").write_text(json.dumps(policy))
        script = f"RUN={self.folder} ETCD_UNSAFE_NO_FSYNC=true APISERVER_FLAGS='--audit-policy-file=policy.json --audit-log-path=audit.log' {KUBERNETES}"
        self.processes.callback(run, f"{script} down", self.folder)
        must(f"{script} up", self.folder)
        self.connect()

    def start_mirror(self) -> None:
        flags = [f"--kubeconfig={self.kubeconfig(ADMIN)}", f"--data-dir={self.data}", f"--audit-log={self.folder}/audit.log"]
        self.processes.enter_context(processes.running(self.folder / "mirror.log", "reckon", "mirror", *flags))
        self.history_kubeconfig = self.data / "admin.kubeconfig"

    def credentials(self, user: str) -> str:
        config = json.loads(self.kubectl("config view --raw -o json"))
        config["users"][0]["user"] |= {"as": user, "as-groups": ["staff"]}
        return json.dumps(config)

    def revision(self) -> int:
        return int(json.loads(must("kubectl get --raw /reckon/v1/revision", self.folder, self.history_kubeconfig))["revision"])
