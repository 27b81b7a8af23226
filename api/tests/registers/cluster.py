"""The servers of one cluster: their membership, their status and the connections to them."""

import contextlib
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from lab import clusters
from lab.failure import Failure
from lab.https import Connection, Response
from lab.machines import create_lan
from lab.processes import shell
from lab.waiting import until

from .objects import revision_of
from .server import Server, check_running

# Longer than a server takes to refuse a request when it has no majority.
REQUEST_LIMIT_S = 7
# The time for the cluster to become whole after a fault.
RECOVERY_LIMIT_S = 90


class Cluster:
    def __init__(self, folder: Path, program: Path, flags: list[str], cleanup: contextlib.ExitStack) -> None:
        """Starts three servers. Every server gets `flags`."""
        self.folder = folder
        self.flags = flags
        self.cleanup = cleanup
        self.members: list[Server] = []
        self.machines = 0
        create_lan("10.0.0.254")

        first = self.add_machine(program)
        first.flags = [*flags, "--init"]
        first.start()
        until("the first server's files", lambda: shell(f"cd {first.data}; cp -v server-token admin.kubeconfig pki/recovery.key {folder}"))
        (first.data / "pki/recovery.key").unlink()
        self.tls = clusters.client_tls(folder / "admin.kubeconfig")
        self.wait_until_voter(first)
        self.members.append(first)

        for _ in range(2):
            self.add_server(first)

    def add_machine(self, program: Path) -> Server:
        self.machines += 1
        server = Server(self.folder, self.machines, program)
        self.cleanup.enter_context(server.cleanup)
        return server

    def add_server(self, through: Server) -> Server:
        server = self.add_machine(through.program)
        self.join(server, through)
        self.members.append(server)
        return server

    def join(self, server: Server, through: Server) -> None:
        server.flags = [*self.flags, f"--join=https://{through.address}", f"--token-file={self.folder}/server-token"]
        server.start()
        self.wait_until_voter(server)

    def remove(self, server: Server, through: Server) -> None:
        def is_removed() -> bool:
            # An earlier attempt can have succeeded without a response.
            with contextlib.suppress(Failure):
                through.reckon(f"member remove {server.name}")
            return server.name not in through.reckon("member list").split()

        until(f"the removal of {server.name}", is_removed, RECOVERY_LIMIT_S)

    def replace(self, server: Server) -> None:
        """Removes a stopped server, and joins it again under its name with an empty data directory."""
        self.remove(server, next(other for other in self.members if other is not server))
        shutil.rmtree(server.data)
        self.join(server, self.leader())

    def connect(self, server: Server, limit_s: float = REQUEST_LIMIT_S) -> Connection:
        return Connection(server.address, self.tls, limit_s)

    def request(self, server: Server, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None) -> Response:
        with contextlib.closing(self.connect(server)) as connection:
            return connection.request(method, path, body, headers)

    def get(self, server: Server, path: str) -> Any:
        response = self.request(server, "GET", path)
        if response.code != 200:
            raise Failure(f"failed to get {path} from {server.name}: {response}")
        return response.body

    def create(self, path: str, document: Any) -> int:
        """Creates an object that is no register, and returns its revision."""
        server = self.members[0]
        name = document["metadata"]["name"]
        until(f"the creation of {name}", lambda: self.request(server, "POST", path, document).code in (201, 409))
        return revision_of(self.get(server, f"{path}/{name}"))

    def status(self, server: Server) -> Any:
        """Empty if the server does not answer."""
        response = self.request(server, "GET", "/reckon/v1/status")
        return response.body if response.code == 200 else {}

    def is_ready(self, server: Server) -> bool:
        return self.request(server, "GET", "/readyz").code == 200

    def wait_until_voter(self, server: Server) -> None:
        until(f"{server.name} to vote", lambda: self.status(server).get("role") in ("leader", "follower"))
        until(f"{server.name} to be ready", lambda: self.is_ready(server))

    def leader(self) -> Server:
        terms: dict[Server, int] = {}

        def find_leaders() -> bool:
            for server in self.members:
                status = self.status(server)
                if status.get("role") == "leader":
                    terms[server] = status["term"]
            return bool(terms)

        until("a leader", find_leaders, RECOVERY_LIMIT_S)
        return max(terms, key=terms.__getitem__)

    def check_running(self) -> None:
        for server in self.members:
            check_running(server)
