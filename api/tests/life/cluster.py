"""Three servers and an operator's workstation, on which the manual's commands are run."""

import contextlib
import json
import random
import re
import tomllib
from pathlib import Path
from typing import Any

from lab.failure import require
from lab.waiting import until

from . import manual
from .machine import Machine
from .manual import Block
from .record import Credential, Record, Version

PATIENCE_S = 120
# The archive's URL in the manual's examples.
EXAMPLE_URL = "s3://backups/reckon"
EXAMPLE_DIRECTORY = "file:///srv/backups"


class Cluster:
    def __init__(self, folder: Path, choices: random.Random, cleanup: contextlib.ExitStack) -> None:
        self.folder = folder
        self.choices = choices
        self.cleanup = cleanup
        self.record = Record()
        self.url = EXAMPLE_DIRECTORY
        self.machines_made = 0
        self.workstation = Machine(folder, "workstation", cleanup)
        self.workstation.connect("10.0.0.100")
        self.workstation.kubeconfig = "kubeconfig"
        # In the order in which they play the manual's server-1, server-2 and server-3.
        self.servers = [self.new_machine() for _ in range(3)]
        self.founders = list(self.servers)

    def new_machine(self) -> Machine:
        """It is configured for the archive, and runs nothing yet."""
        self.machines_made += 1
        machine = Machine(self.folder, f"server-{self.machines_made}", self.cleanup)
        machine.connect(f"10.0.0.{self.machines_made}")
        (setting,) = manual.blocks("operate/backup.md", "Set up continuous backups", 1, "toml")
        require(tomllib.loads(setting.text) == {"archive": EXAMPLE_DIRECTORY}, f"the manual configures more than the archive: {setting.text}")
        (machine.disk / "etc/reckon/server.toml").write_text(setting.replacing(EXAMPLE_DIRECTORY, self.url).text)
        return machine

    def script(self, block: Block, cast: list[Machine]) -> str:
        """With the archive's URL, and the names and addresses of `cast` for the manual's server-1, server-2 and so on."""
        actual = {EXAMPLE_URL: self.url}
        for number, machine in enumerate(cast, 1):
            actual[f"server-{number}"] = machine.name
            actual[f"10.0.0.{number}"] = machine.ip
        return re.sub(rf"\b({'|'.join(map(re.escape, actual))})\b", lambda found: actual[found[0]], block.text)

    def follow(self, block: Block, cast: list[Machine] | None = None, **variables: str) -> str:
        """Runs a block where the manual says, or else on the workstation."""
        cast = cast or self.servers
        script = self.script(block, cast)
        if block.place is None:
            machines = [self.workstation]
        elif block.place != manual.EACH_SERVER:
            machines = [cast[int(block.place.removeprefix("server-")) - 1]]
        elif "the leader last" in block.introduction:
            leader = self.status()["leader"]
            machines = sorted(self.servers, key=lambda it: it.name == leader)
        else:
            machines = self.servers
        outputs = []
        for machine in machines:
            outputs.append(machine.run(script, **variables))
            if "one at a time" in block.introduction:
                self.wait_for_servers()
        return "\n".join(outputs)

    def run(self, script: str) -> str:
        return self.workstation.run(script)

    def insist(self, script: str) -> str:
        """Repeats a command that fails, as kubectl may while the virtual IP follows a new leader."""
        outputs: list[str] = []

        def attempt() -> bool:
            outputs.append(self.run(script))
            return True

        until(script, attempt, PATIENCE_S)
        return outputs[0]

    def status(self) -> Any:
        return json.loads(self.insist("reckon status -o json"))

    def wait_for_servers(self) -> None:
        """Until exactly these servers vote, and answer the leader."""

        def are_voters() -> bool:
            members = json.loads(self.run("reckon member list -o json"))["members"]
            voters = {it["name"] for it in members if it["role"] in ("leader", "voter") and it["answers"]}
            require(voters == {it.name for it in self.servers} and len(members) == len(voters), f"the members are {members}")
            return True

        until("the servers", are_voters, PATIENCE_S)

    def wait_until_recoverable(self, revision: int = 0) -> None:
        def is_recoverable() -> bool:
            recovery = self.status()["recovery"]
            require(recovery["recoverable"] and recovery["revision"] >= revision, f"the status has {recovery}")
            return True

        until(f"the cluster to be recoverable up to revision {revision}", is_recoverable, PATIENCE_S)

    def log_in(self) -> None:
        """Gives the operator a kubeconfig with the present servers and CAs."""
        kubeconfig = self.servers[0].run("reckon kubeconfig --user operator --group system:masters")
        (self.workstation.home / "kubeconfig").write_text(kubeconfig)

    def write(self, secret: str) -> Version:
        value = f"{secret}-{self.choices.getrandbits(64):016x}"
        manifest = f"kubectl create secret generic {secret} -n shop --from-literal=value={value} --dry-run=client -o json"
        revision = self.insist(f"{manifest} | kubectl apply --server-side -f - -o jsonpath={{.metadata.resourceVersion}}")
        version = Version(secret, value, int(revision))
        self.record.versions.append(version)
        return version

    def credential_in(self, kubeconfig: Path, description: str) -> Credential:
        user = dict(re.findall(r"(client-(?:certificate|key)-data): (\S+)", kubeconfig.read_text()))
        return Credential(description, self.record.authorities[0], user)

    def issue_certificate(self, user: str) -> None:
        self.insist(f"reckon kubeconfig --user {user} --group system:masters >{user}.kubeconfig")
        self.record.valid.append(self.credential_in(self.workstation.home / f"{user}.kubeconfig", f"the certificate of {user}"))

    def issue_token(self) -> None:
        token = self.insist("kubectl create token reader -n shop --duration 24h")
        signer = self.record.token_signer
        self.record.valid.append(Credential(f"a token of the {signer}", signer, {"token": token}))
