"""Servers in network namespaces of their own, with a firewall each, and the HTTPS connections to them."""

import contextlib
import http.client
import json
import signal
import ssl
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import launcher
from outages.machines import Failure, shell, until

from .record import NO_RESPONSE

PORT = 6443
# Longer than a server takes to refuse a request when it has no majority.
REQUEST_LIMIT_S = 7
NETWORK_ERRORS = (OSError, ValueError, http.client.HTTPException)


class Response(NamedTuple):
    code: int
    body: Any


class Server:
    def __init__(self, folder: Path, number: int, program: Path) -> None:
        self.name = f"s{number}"
        self.ip = f"10.0.0.{number}"
        self.program = program
        self.data = folder / self.name
        self.log = folder / f"{self.name}.log"
        self.flags: list[str] = []
        self.cleanup = contextlib.ExitStack()
        self.enter = ["nsenter", f"--net=/run/netns/{self.name}"]
        shell(f"ip netns add {self.name}; ip link add {self.name} type veth peer name eth0 netns {self.name}; ip link set {self.name} master lan up")
        shell(f"ip link set lo up; ip address add {self.ip}/24 dev eth0; ip link set eth0 up", "", *self.enter)
        self.firewall("add table ip faults; add chain ip faults input { type filter hook input priority 0; }")

    def start(self) -> None:
        command = f"""{self.program} server --name={self.name} --data-dir={self.data} --listen={self.ip}:{PORT} --advertise={self.ip}:{PORT}
            --archive=file://{self.data.parent}/archive --election-timeout=1500"""
        running = launcher.running(self.log, *self.enter, *command.split(), *self.flags, stop_with=signal.SIGKILL)
        self.process: subprocess.Popen[bytes] = self.cleanup.enter_context(running)

    def stop(self, number: int = signal.SIGKILL) -> None:
        self.process.send_signal(number)
        self.process.wait(launcher.STOP_LIMIT_S)
        self.cleanup.close()

    def reckon(self, words: str) -> str:
        """Runs a command of this server's release against it, from outside its namespace."""
        return shell(f"KUBECONFIG={self.data}/admin.kubeconfig {self.program} {words}")

    def firewall(self, commands: str) -> None:
        shell(f"nft '{commands}'", "", *self.enter)

    def drop(self, sources: Iterable["Server"], match: str = "") -> None:
        """Drops the matching packets that come from these servers."""
        addresses = ", ".join(source.ip for source in sources)
        self.firewall(f"add rule ip faults input ip saddr {{ {addresses} }} {match} drop")

    def heal(self) -> None:
        self.firewall("flush chain ip faults input")


class Connection:
    """Stays open between requests, and opens again after a failure."""

    def __init__(self, server: Server, tls: ssl.SSLContext, limit_s: float) -> None:
        self.server = server
        self.https = http.client.HTTPSConnection(server.ip, PORT, context=tls, timeout=limit_s)

    def request(self, method: str, path: str, body: object = None) -> Response:
        try:
            self.https.request(method, path, json.dumps(body).encode() if body else None, {"Content-Type": "application/json"})
            response = self.https.getresponse()
            text = response.read()
            return Response(response.status, json.loads(text) if text.startswith(b"{") else text)
        except NETWORK_ERRORS:
            self.close()
            return Response(NO_RESPONSE, None)

    def stream(self, path: str) -> Iterator[Any]:
        """The lines of a watch, until it ends for any reason."""
        with contextlib.suppress(*NETWORK_ERRORS), contextlib.closing(self):
            self.https.request("GET", path)
            response = self.https.getresponse()
            if response.status == 200:
                yield from map(json.loads, response)

    def close(self) -> None:
        self.https.close()


class Cluster:
    def __init__(self, folder: Path, program: Path, cleanup: contextlib.ExitStack) -> None:
        """Starts three servers."""
        self.folder = folder
        self.cleanup = cleanup
        self.members: list[Server] = []
        self.machines = 0
        shell("ip link add lan address 02:00:00:00:01:00 type bridge; ip address add 10.0.0.254/24 dev lan; ip link set lan up")
        first = self.start_server(program, "--init")
        until("the first server's files", lambda: shell(f"cd {first.data}; cp -v server-token admin.kubeconfig pki/recovery.key {folder}"))
        self.tls = launcher.client_tls(folder / "admin.kubeconfig")
        self.admit(first)
        for _ in range(2):
            self.join(first)

    def start_server(self, program: Path, *flags: str) -> Server:
        self.machines += 1
        server = Server(self.folder, self.machines, program)
        server.flags = list(flags)
        self.cleanup.enter_context(server.cleanup)
        server.start()
        return server

    def admit(self, server: Server) -> None:
        until(f"{server.name} to vote", lambda: self.status(server).get("role") in ("leader", "follower"))
        self.wait_until_ready(server)
        self.members.append(server)

    def join(self, through: Server) -> Server:
        server = self.start_server(through.program, f"--join=https://{through.ip}:{PORT}", f"--token-file={self.folder}/server-token")
        self.admit(server)
        return server

    def connect(self, server: Server, limit_s: float = REQUEST_LIMIT_S) -> Connection:
        return Connection(server, self.tls, limit_s)

    def request(self, server: Server, method: str, path: str, body: object = None) -> Response:
        with contextlib.closing(self.connect(server)) as connection:
            return connection.request(method, path, body)

    def status(self, server: Server) -> Any:
        """Empty if the server does not answer."""
        response = self.request(server, "GET", "/reckon/v1/status")
        return response.body if response.code == 200 else {}

    def wait_until_ready(self, server: Server) -> None:
        until(f"{server.name} to be ready", lambda: self.request(server, "GET", "/readyz").code == 200)

    def leader(self) -> Server:
        terms: dict[Server, int] = {}

        def find_leaders() -> bool:
            for server in self.members:
                status = self.status(server)
                if status.get("role") == "leader":
                    terms[server] = status["term"]
            return bool(terms)

        until("a leader", find_leaders)
        return max(terms, key=terms.__getitem__)

    def check_running(self) -> None:
        for server in self.members:
            if server.process.poll() is not None:
                raise Failure(f"{server.name} has exited with {server.process.returncode}")


def cut(some: list[Server], others: list[Server]) -> None:
    """Drops all packets between two groups."""
    for server in some:
        server.drop(others)
    for server in others:
        server.drop(some)
