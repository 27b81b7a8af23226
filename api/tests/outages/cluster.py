"""The judge's cluster, and the procedures of the manual that change its servers."""

import contextlib
import http.client
import json
import shutil
import socket
import threading
import time
from pathlib import Path
from typing import Any

from lab import clusters
from lab.failure import Failure
from lab.https import Connection
from lab.machines import create_lan
from lab.processes import shell
from lab.waiting import PATIENCE_S, until

from . import programs
from .machines import OUTSIDE, Node, Server


def serve_outside_names(listener: socket.socket) -> None:
    """Answers every A query under .test with the outside host."""
    while True:
        query, client = listener.recvfrom(999)
        question = query[12 : query.index(0, 12) + 5]
        is_known = question.endswith(b"\4test\0\0\1\0\1")
        header = query[:2] + bytes([0x81, 0x80 if is_known else 0x83, 0, 1, 0, is_known, 0, 0, 0, 0])
        answer = b"\xc0\x0c\0\1\0\1\0\0\0\1\0\4" + socket.inet_aton(OUTSIDE)
        listener.sendto(header + question + (answer if is_known else b""), client)


class Cluster:
    def __init__(self, program: Path, folder: Path, cleanup: contextlib.ExitStack) -> None:
        self.program = program
        self.folder = folder
        self.cleanup = cleanup
        self.servers = [Server(folder, number) for number in (1, 2, 3)]
        self.nodes = [Node(folder, number) for number in (1, 2)]

    def start(self) -> None:
        self.install()
        self.create_network()
        for server in self.servers:
            self.cleanup.enter_context(server.cleanup)
        first = self.servers[0]
        first.start("--init")
        until("the first server's files", lambda: shell(f"cd {first.data}; cp -v agent-token admin.kubeconfig pki/recovery.key {self.folder}"))
        for server in self.servers:
            shell(f"cd {self.folder}; sed 's|server: .*|server: https://{server.ip}:6443|' admin.kubeconfig >{server.name}.kubeconfig")
        self.tls = clusters.client_tls(self.folder / "admin.kubeconfig")
        self.join(*self.servers[1:])
        for node in self.nodes:
            node.boot()
            self.cleanup.callback(node.power_off)
        until("the nodes", lambda: self.kubectl("get nodes").count(" Ready") == len(self.nodes))

    def install(self) -> None:
        """Replaces the program's file, as a package manager does."""
        Path(shutil.copy(self.program, self.folder / "reckon.new")).replace(self.folder / "reckon")

    def create_network(self) -> None:
        create_lan(OUTSIDE, *(server.ip for server in self.servers))
        shell("ip route delete default")
        (self.folder / "resolv.conf").write_text(f"nameserver {OUTSIDE}\n")
        listener = socket.socket(type=socket.SOCK_DGRAM)
        listener.bind((OUTSIDE, 53))
        threading.Thread(target=serve_outside_names, args=(listener,), daemon=True).start()
        programs.Server((OUTSIDE, programs.WEB_PORT), programs.Web).start()

    def request(self, path: str, body: object = None, may_repeat: bool = True) -> tuple[http.client.HTTPResponse, str]:
        """Passes over servers that are down, as a load balancer does. Without `may_repeat`, at most one server gets the request."""
        for server in self.servers:
            connection = Connection(f"{server.ip}:6443", self.tls, limit_s=12)
            is_sent = False
            with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(connection):
                connection.https.connect()
                is_sent = True
                response = connection.open("POST" if body else "GET", path, body)
                if response.status != 503:
                    return response, response.read().decode()
            if is_sent and not may_repeat:
                break
        raise Failure("no server answers")

    def get(self, path: str) -> Any:
        response, text = self.request(path)
        if response.status != 200:
            raise Failure(text)
        return json.loads(text)

    def run_client(self, command: str, stdin: str = "") -> str:
        """Tries each server in turn, because another operation may have stopped some or all of them."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            for server in self.servers:
                try:
                    return shell(f"KUBECONFIG={self.folder}/{server.name}.kubeconfig {command}", stdin)
                except Failure:
                    if time.monotonic() > deadline:
                        raise
                    time.sleep(1)

    def kubectl(self, words: str, stdin: str = "") -> str:
        return self.run_client(f"kubectl --cache-dir={self.folder}/cache {words}", stdin)

    def reckon(self, words: str) -> str:
        return self.run_client(f"{self.folder}/reckon {words}")

    def revision(self) -> int:
        return int(json.loads(self.kubectl("get --raw /api/v1/namespaces"))["metadata"]["resourceVersion"])

    def join(self, *servers: Server) -> None:
        member = next(server for server in self.servers if server not in servers)
        token = self.reckon("token create server").split()[-1]
        for server in servers:
            server.start(f"--join=https://{member.ip}:6443", f"--token={token}")
            server.wait_until_ready()
        until("three voters", lambda: self.reckon("member list").count("voter") == 2)

    def recover(self, flags: str) -> None:
        """Loses all servers, once the archive has what was written before this call."""
        revision = self.revision()
        until("the archive", lambda: (self.get("/reckon/v1/status")["archive"].get("revision") or 0) >= revision)
        for server in self.servers:
            server.erase()
        first = self.servers[0]
        shell(f"""cd {self.folder}
            ./reckon recover --backup=file://$PWD/archive --recovery-key-file=recovery.key --data-dir={first.data} {flags} >>recover.log""")
        for node in self.nodes:
            if node.before_connecting:
                node.before_connecting()
        first.start("--init")
        first.wait_until_ready()
        self.join(*self.servers[1:])
