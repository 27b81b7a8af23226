"""Injects faults one after another, in an order that the seed draws, and upgrades the servers between them."""

import contextlib
import itertools
import random
import signal
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from . import faults
from .deployment import Deployment
from .faults import Fault, Scene
from .server import Server
from .workload import Workload

# Small snapshots, so that a server that was away must often be sent one.
SERVER_FLAGS = ["--election-timeout=1500", "--snapshot-log-bytes=1048576", "--snapshot-keep-entries=50"]
BULK_PAUSE_S = 0.5
# A fault lasts for at least so long, which is several election timeouts, and for HOLD_S after the majority's first write.
DURATION_S = 8
HOLD_S = 5


def draw_round(choices: random.Random, changes_members: bool) -> list[Fault]:
    """Every fault once. It begins and ends with three servers."""

    def shuffled(some: list[Fault]) -> list[Fault]:
        return choices.sample(some, len(some))

    if not changes_members:
        return shuffled(faults.OF_THREE)
    with_five = [faults.add_server] * 2 + shuffled(faults.OF_FIVE) + [faults.kill_leader_during_removal] * 2
    return shuffled(faults.OF_THREE + faults.REPLACEMENTS) + with_five


def for_seconds(endless: Iterator[Fault], seconds: float) -> Iterator[Fault]:
    """The time begins with the first fault."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        yield next(endless)


class FaultRun:
    def __init__(self, workload: Workload, upgrade_to: Path | None) -> None:
        self.workload = workload
        self.cluster = workload.cluster
        self.upgrade_to = upgrade_to
        self.choices = random.Random(workload.seed)
        self.deployment = Deployment(self.cluster)

    def run(self, seconds: float | None, only: list[Fault]) -> int:
        """Injects each fault once, or repeats them for `seconds`. Returns the number of faults."""
        members = self.cluster.members
        old_servers = self.choices.sample(members, len(members)) if self.upgrade_to else []
        count = 0
        for phase in self.phases(len(old_servers) + 1, seconds, only):
            for fault in phase:
                self.inject(fault)
                count += 1
            if self.upgrade_to and old_servers:
                self.upgrade(old_servers.pop(), self.upgrade_to)
        return count

    def phases(self, count: int, seconds: float | None, only: list[Fault]) -> list[Iterable[Fault]]:
        """Divides the faults evenly, so that each mixture of releases meets some."""
        rounds = (only or draw_round(self.choices, changes_members=self.upgrade_to is None) for _ in itertools.count())
        if seconds is None:
            once = next(rounds)
            return [once[phase::count] for phase in range(count)]

        endless = itertools.chain.from_iterable(rounds)
        return [for_seconds(endless, seconds / count) for _ in range(count)]

    def inject(self, fault: Fault) -> None:
        self.deployment.scale()
        leader = self.cluster.leader()
        followers = [server for server in self.cluster.members if server is not leader]
        self.choices.shuffle(followers)
        print(f"{time.strftime('%T')} {fault.__name__}: {leader.name} leads {len(self.cluster.members)} servers", flush=True)

        with contextlib.ExitStack() as undo:
            with contextlib.ExitStack() as after_failover:
                scene = Scene(self.workload, self.choices, leader, followers, after_failover, undo)
                fault(scene)
                end = time.monotonic() + DURATION_S
                if scene.has_majority:
                    self.workload.wait_for_write(self.cluster.members)
            time.sleep(max(HOLD_S, end - time.monotonic()))

        for server in self.cluster.members:
            server.heal()
        self.workload.wait_for_recovery()
        self.deployment.wait_for_pods()

    def upgrade(self, server: Server, program: Path) -> None:
        print(f"{time.strftime('%T')} upgrade: {server.name}", flush=True)
        server.stop(signal.SIGTERM)
        server.program = program
        server.start()
        self.workload.wait_for_recovery()
