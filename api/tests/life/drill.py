"""Recovers on an empty machine without a network, which has only the archive and the recovery key, and compares the result with the record."""

import base64
import contextlib
import json
import re
import shutil
from dataclasses import dataclass, replace

from lab.failure import Failure, require
from lab.waiting import until

from . import manual
from .cluster import EXAMPLE_URL, PATIENCE_S, Cluster
from .expiry import certificates_in
from .machine import Machine
from .record import Credential, Record, Version

SERVER = "https://127.0.0.1:16443"
SECRETS = "/api/v1/namespaces/shop/secrets"
REFUSAL_ATTEMPTS = 20


@dataclass(frozen=True)
class Drill:
    machine: Machine
    record: Record

    def kubeconfig(self, user: dict[str, str]) -> str:
        """It trusts only the CA that the record says signs."""
        authority = base64.b64encode(self.record.authorities[0].encode()).decode()
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "drill", "cluster": {"server": SERVER, "certificate-authority-data": authority}}],
            "users": [{"name": "drill", "user": user}],
            "contexts": [{"name": "drill", "context": {"cluster": "drill", "user": "drill"}}],
            "current-context": "drill",
        }
        (self.machine.home / "kubeconfig").write_text(json.dumps(config))
        return "kubeconfig"

    def run(self, credential: Credential, script: str) -> str:
        return self.machine.run(script, KUBECONFIG=self.kubeconfig(credential.user))

    @property
    def administrator(self) -> Credential:
        """The oldest certificate that is still valid."""
        return next(it for it in self.record.valid if "token" not in it.user)

    def read(self, credential: Credential, path: str) -> str:
        """A Secret's value, or kubectl's error."""
        try:
            secret = json.loads(self.run(credential, f"kubectl get --raw {path}"))
        except Failure as error:
            return str(error)
        return base64.b64decode(secret["data"]["value"]).decode()

    def check_authorities(self) -> None:
        bundle = self.machine.disk / "var/lib/reckon-drill/pki/ca.crt"
        require(bundle.exists(), "the recovery has no CA")
        recovered = certificates_in(bundle.read_text())
        require(recovered == self.record.authorities, f"the drill trusts {recovered}, and the cluster {self.record.authorities}")

    def check_credentials(self, version: Version) -> None:
        path = f"{SECRETS}/{version.secret}"
        for credential in self.record.valid:
            found = self.read(credential, path)
            require(found == version.value, f"{credential.description} does not read {version}: {found}")
        for credential in self.record.withdrawn:
            self.check_refusal(credential, path)

    def check_refusal(self, credential: Credential, path: str) -> None:
        # kubectl may notice the closed connection before it has read the TLS alert.
        for _ in range(REFUSAL_ATTEMPTS):
            found = self.read(credential, path)
            if re.search("must be logged in|Unauthorized|remote error: tls", found):
                return
            if "Unable to connect" not in found:
                break
        raise Failure(f"{credential.description} is not refused: {found}")

    def check_secrets(self, revision: int) -> None:
        newest = self.record.current(self.record.versions[-1].revision)
        for name, version in self.record.current(revision).items():
            # A recovery puts the last version in the place of a shredded one.
            expected = newest[name] if version in self.record.shredded else version
            found = self.read(self.administrator, f"{SECRETS}/{name}")
            require(found == expected.value, f"the drill has {found} in place of {expected}")

    def check_history(self) -> None:
        for version in self.record.versions:
            found = self.read(self.administrator, f"/at/{version.revision}{SECRETS}/{version.secret}")
            if version in self.record.expired | self.record.shredded:
                require(re.search(r"\((Gone|Expired)\)", found), f"{version} is expired or shredded, but the drill answers: {found}")
            else:
                require(found == version.value, f"the drill has lost {version}: {found}")

    def check_shreds(self) -> None:
        if not self.record.shredded:
            return
        export = self.run(self.administrator, "reckon export secrets -n shop --show-secrets")

        def is_exported(value: str) -> bool:
            return value in export or base64.b64encode(value.encode()).decode() in export

        newest = self.record.current(self.record.versions[-1].revision)
        require(is_exported(newest["journal"].value), "the export lacks the newest value, so it would not show a shredded one either")
        for value in {it.value for it in self.record.shredded} - {it.value for it in newest.values()}:
            require(not is_exported(value), f"the drill exports the shredded {value}")

    def admit_node(self) -> None:
        token = self.run(self.administrator, "reckon token create agent")
        join, _ = manual.blocks("start/install.md", "3. Join the agents", 2)
        # An agent joins before it looks for its runtime, so this one starts no containerd.
        (self.machine.disk / "etc/reckon/agent.toml").write_text('container-runtime-endpoint = "unix:///run/no-runtime.sock"\n')
        self.machine.run(join.replacing("https://10.0.0.10:6443", SERVER).text, AGENT_TOKEN=token)
        pki = self.machine.disk / "var/lib/reckon-agent/pki"
        until(f"the agent to join; see {self.machine.home}/agent.log", (pki / "agent.json").exists, PATIENCE_S)
        (self.machine.home / "ca.crt").write_text(self.record.authorities[0])
        self.machine.run(f"openssl verify -partial_chain -purpose sslclient -CAfile ca.crt {pki}/agent.crt")
        node = Credential("the node's certificate", "", {"client-certificate": f"{pki}/agent.crt", "client-key": f"{pki}/agent.key"})
        user = self.run(node, "kubectl auth whoami -o jsonpath={.status.userInfo.username}")
        require(user == "system:node:agent-1", f"the node's certificate logs in as {user}")


def rehearse(cluster: Cluster, name: str, *, full_history: bool, at: Version | None = None) -> None:
    """Without `at`, it recovers the end of the archive."""
    recover, start = manual.blocks("operate/backup.md", "Rehearse a recovery", 2)
    flags = " --full-history" * full_history + (f" --at {at.revision}" if at else "")
    recover = replace(recover, text=recover.text.strip() + flags).replacing(EXAMPLE_URL, cluster.url)
    with contextlib.ExitStack() as cleanup:
        machine = Machine(cluster.folder, name, cleanup)
        machine.run("mount -o remount,bind,ro /srv")
        shutil.copy(cluster.workstation.home / "recovery.key", machine.home)
        machine.run(recover.text)
        drill = Drill(machine, cluster.record)
        drill.check_authorities()
        machine.run(start.text)
        moment = at or cluster.record.versions[-1]
        drill.check_secrets(moment.revision)
        drill.check_credentials(cluster.record.current(moment.revision)["journal"])
        if full_history:
            drill.check_history()
        drill.check_shreds()
        drill.admit_node()
        machine.power_off()
    shutil.rmtree(machine.disk / "var")
