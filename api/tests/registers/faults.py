"""The faults. Each is undone when its scene ends, and all but those that say otherwise leave a majority that must take writes."""

import concurrent.futures
import contextlib
import random
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass

from lab.failure import Failure
from lab.waiting import until

from .cluster import RECOVERY_LIMIT_S
from .damage import FileType, damage_and_replace
from .server import PORT, Server, cut, kill
from .workload import Workload

HOUR_S = 3_600


@dataclass
class Scene:
    workload: Workload
    choices: random.Random
    leader: Server
    # In a random order.
    followers: list[Server]
    # What to do when the majority has taken a write, and when the fault ends.
    after_failover: contextlib.ExitStack
    undo: contextlib.ExitStack
    has_majority: bool = True

    def kill(self, servers: list[Server]) -> None:
        kill(servers)
        for server in servers:
            self.undo.callback(server.start)

    def pause(self, server: Server) -> None:
        server.process.send_signal(signal.SIGSTOP)
        self.undo.callback(server.process.send_signal, signal.SIGCONT)


Fault = Callable[[Scene], None]


def isolate_leader(scene: Scene) -> None:
    cut([scene.leader], scene.followers)


def drop_packets_to_leader(scene: Scene) -> None:
    scene.leader.drop(scene.followers)


def drop_packets_from_leader(scene: Scene) -> None:
    for follower in scene.followers:
        follower.drop([scene.leader])


def drop_calls_to_leader(scene: Scene) -> None:
    scene.leader.drop(scene.followers, f"tcp dport {PORT}")


def drop_calls_from_leader(scene: Scene) -> None:
    for follower in scene.followers:
        follower.drop([scene.leader], f"tcp dport {PORT}")


def drop_calls_to_follower(scene: Scene) -> None:
    scene.followers[0].drop([scene.leader, *scene.followers[1:]], f"tcp dport {PORT}")


def lose_a_fifth_of_packets(scene: Scene) -> None:
    servers = [scene.leader, *scene.followers]
    for server in servers:
        server.drop((other for other in servers if other is not server), "numgen random mod 5 0")


def bridge(scene: Scene) -> None:
    """The leader reaches only one follower, which reaches all."""
    cut([scene.leader], scene.followers[1:])


def isolate_pair(scene: Scene) -> None:
    cut([scene.leader, scene.followers[0]], scene.followers[1:])


def star(scene: Scene) -> None:
    """Only the links of one follower remain."""
    spokes = [scene.leader, *scene.followers[1:]]
    for server in spokes:
        server.drop(other for other in spokes if other is not server)


def pause_leader(scene: Scene) -> None:
    """Its kernel still accepts connections, so it wakes to the others' queued messages."""
    scene.pause(scene.leader)


def pause_and_isolate_leader(scene: Scene) -> None:
    """The leader wakes after the others have taken a write, and finds a read that it must not answer from its own state."""
    reader = scene.workload.client(scene.leader, "waiting reader")
    scene.undo.callback(reader.connection.close)
    reader.connection.request("GET", "/livez")
    scene.pause(scene.leader)
    cut([scene.leader], scene.followers)

    def wake() -> None:
        read = scene.workload.threads.submit(reader.list_latest)
        time.sleep(0.5)
        scene.leader.process.send_signal(signal.SIGCONT)
        read.result()

    scene.after_failover.callback(wake)


def pause_follower_and_kill_leader(scene: Scene) -> None:
    scene.has_majority = False
    scene.pause(scene.followers[0])
    time.sleep(3)
    scene.kill([scene.leader])


def kill_leader(scene: Scene) -> None:
    scene.kill([scene.leader])


def kill_follower(scene: Scene) -> None:
    scene.kill(scene.followers[:1])


def kill_two(scene: Scene) -> None:
    scene.has_majority = False
    scene.kill(scene.choices.sample([scene.leader, *scene.followers], 2))


def kill_all(scene: Scene) -> None:
    scene.has_majority = False
    scene.kill([scene.leader, *scene.followers])


def advance_leader_clock_by_a_month(scene: Scene) -> None:
    scene.leader.clock.set(30 * 24 * HOUR_S)


def skew_clocks_and_kill_leader(scene: Scene) -> None:
    ahead, behind = scene.followers
    ahead.clock.set(2 * HOUR_S)
    behind.clock.set(-2 * HOUR_S)
    scene.kill([scene.leader])


def transfer_leadership(scene: Scene) -> None:
    def transfer(server: Server) -> None:
        until(f"a transfer to {server.name}", lambda: server.reckon(f"member transfer-leader {server.name}") is not None, RECOVERY_LIMIT_S)

    for server in [*scene.followers, scene.leader]:
        transfer(server)


def replace_leader(scene: Scene) -> None:
    kill([scene.leader])
    scene.workload.cluster.replace(scene.leader)


def damage_follower_log(scene: Scene) -> None:
    damage_and_replace(scene.workload.cluster, scene.followers[0], FileType.LOG_SEGMENT)


def damage_leader_blob(scene: Scene) -> None:
    damage_and_replace(scene.workload.cluster, scene.leader, FileType.BLOB)


def damage_follower_table(scene: Scene) -> None:
    damage_and_replace(scene.workload.cluster, scene.followers[0], FileType.TABLE)


def add_server(scene: Scene) -> None:
    scene.workload.add_clients(scene.workload.cluster.add_server(scene.leader))


def kill_leader_during_removal(scene: Scene) -> None:
    cluster = scene.workload.cluster
    removed = scene.followers[0]

    def begin_removal() -> None:
        # The kill can interrupt the command.
        with contextlib.suppress(Failure):
            scene.leader.reckon(f"member remove {removed.name}")

    with concurrent.futures.ThreadPoolExecutor() as threads:
        threads.submit(begin_removal)
        time.sleep(scene.choices.uniform(0, 1))
        kill([scene.leader])
        scene.leader.start()

    cluster.remove(removed, scene.leader)
    cluster.members.remove(removed)
    removed.stop()


OF_THREE: list[Fault] = [
    isolate_leader,
    drop_packets_to_leader,
    drop_packets_from_leader,
    drop_calls_to_leader,
    drop_calls_from_leader,
    drop_calls_to_follower,
    lose_a_fifth_of_packets,
    bridge,
    pause_leader,
    pause_and_isolate_leader,
    pause_follower_and_kill_leader,
    kill_leader,
    kill_follower,
    kill_two,
    kill_all,
    advance_leader_clock_by_a_month,
    skew_clocks_and_kill_leader,
    transfer_leadership,
]
# These too need three servers, and each joins one of them again.
REPLACEMENTS: list[Fault] = [replace_leader, damage_follower_log, damage_leader_blob, damage_follower_table]
OF_FIVE: list[Fault] = [isolate_pair, bridge, star, pause_and_isolate_leader]
