"""One server in a network namespace of its own, with a firewall and a wall clock."""

import contextlib
import signal
import subprocess
from collections.abc import Iterable
from pathlib import Path

from lab import processes
from lab.failure import Failure
from lab.machines import plug_in
from lab.processes import shell

from .clock import WallClock

PORT = 6443


class Server:
    def __init__(self, folder: Path, number: int, program: Path) -> None:
        self.name = f"s{number}"
        self.ip = f"10.0.0.{number}"
        self.address = f"{self.ip}:{PORT}"
        self.program = program
        self.data = folder / self.name
        self.log = folder / f"{self.name}.log"
        self.clock = WallClock(folder / f"{self.name}.clock")
        self.flags: list[str] = []
        self.cleanup = contextlib.ExitStack()
        self.enter = ["nsenter", f"--net=/run/netns/{self.name}"]

        shell(f"ip netns add {self.name}")
        plug_in(self.name, self.name, self.enter, self.ip)
        self.firewall("add table ip faults; add chain ip faults input { type filter hook input priority 0; }")

    def start(self) -> None:
        command = f"""{self.program} server --name={self.name} --data-dir={self.data} --listen={self.address} --advertise={self.address}
            --archive=file://{self.data.parent}/archive"""
        running = processes.running(self.log, *self.enter, *self.clock.command_prefix(), *command.split(), *self.flags, stop_with=signal.SIGKILL)
        self.process: subprocess.Popen[bytes] = self.cleanup.enter_context(running)

    def stop(self, number: int = signal.SIGKILL) -> None:
        self.process.send_signal(number)
        self.process.wait(processes.STOP_LIMIT_S)
        self.cleanup.close()

    def has_exited(self) -> bool:
        return self.process.poll() is not None

    def reckon(self, words: str) -> str:
        """Runs a command of this server's release against it, from outside its namespace."""
        return shell(f"KUBECONFIG={self.data}/admin.kubeconfig {self.program} {words}")

    def firewall(self, commands: str) -> None:
        shell(f"nft '{commands}'", "", *self.enter)

    def drop(self, sources: Iterable["Server"], match: str = "") -> None:
        """Drops the matching packets that come from these servers. Clients still reach it."""
        addresses = ", ".join(source.ip for source in sources)
        self.firewall(f"add rule ip faults input ip saddr {{ {addresses} }} {match} drop")

    def heal(self) -> None:
        self.firewall("flush chain ip faults input")
        self.clock.set(0)


def cut(some: list[Server], others: list[Server]) -> None:
    """Drops all packets between two groups."""
    for server in some:
        server.drop(others)
    for server in others:
        server.drop(some)


def kill(servers: list[Server]) -> None:
    """Sends all signals first, so that no victim sees another die."""
    for server in servers:
        check_running(server)
    for server in servers:
        server.process.kill()
    for server in servers:
        server.stop()


def check_running(server: Server) -> None:
    if server.has_exited():
        raise Failure(f"{server.name} has exited with {server.process.returncode}")
