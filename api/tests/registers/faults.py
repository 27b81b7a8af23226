"""The faults, and the order in which a seed draws them. Each leaves a majority that must take writes, and is undone when its block ends."""

import concurrent.futures
import contextlib
import random
import signal
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from outages.machines import Failure, until

from .cluster import PORT, Server, cut
from .workload import Workload

# The time for a majority to take a write during a fault, and for each server afterwards.
FAILOVER_LIMIT_S = 50
RECOVERY_LIMIT_S = 90
# A fault lasts so long after the first write.
HOLD_S = 5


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
    """The leader wakes after the others have taken a write, and finds a read that it must not answer from its own state."""
    workload = scene.workload
    connection = scene.undo.enter_context(contextlib.closing(workload.cluster.connect(scene.leader)))
    connection.request("GET", "/livez")
    scene.leader.process.send_signal(signal.SIGSTOP)
    cut([scene.leader], scene.followers)

    def wake() -> None:
        read = workload.threads.submit(workload.list_latest, connection, random.Random(workload.seed))
        time.sleep(0.5)
        scene.leader.process.send_signal(signal.SIGCONT)
        read.result()

    scene.after_failover.callback(wake)


def kill_leader(scene: Scene) -> None:
    scene.leader.stop()
    scene.undo.callback(scene.leader.start)


def kill_all(scene: Scene) -> None:
    servers = [scene.leader, *scene.followers]
    for server in servers:
        server.process.kill()
    for server in servers:
        server.stop()
        server.start()


def transfer_leadership(scene: Scene) -> None:
    def transfer(server: Server) -> None:
        until(f"a transfer to {server.name}", lambda: server.reckon(f"member transfer-leader {server.name}") is not None, RECOVERY_LIMIT_S)

    for server in [*scene.followers, scene.leader]:
        transfer(server)


def add_server(scene: Scene) -> None:
    scene.workload.add_clients(scene.workload.cluster.join(scene.leader))


def kill_leader_during_removal(scene: Scene) -> None:
    cluster = scene.workload.cluster
    removed = scene.followers[0]

    def remove() -> None:
        # The kill can interrupt the command, and a repetition can find the server gone.
        with contextlib.suppress(Failure):
            scene.leader.reckon(f"member remove {removed.name}")

    def is_removed() -> bool:
        remove()
        return removed.name not in scene.leader.reckon("member list").split()

    with concurrent.futures.ThreadPoolExecutor() as threads:
        threads.submit(remove)
        time.sleep(scene.choices.uniform(0, 1))
        scene.leader.stop()
        scene.leader.start()
    until(f"the removal of {removed.name}", is_removed, RECOVERY_LIMIT_S)
    cluster.members.remove(removed)
    removed.stop()


OF_THREE: list[Fault] = [
    isolate_leader,
    drop_packets_to_leader,
    drop_packets_from_leader,
    drop_calls_to_leader,
    drop_calls_from_leader,
    bridge,
    pause_leader,
    kill_leader,
    kill_all,
    transfer_leadership,
]
OF_FIVE: list[Fault] = [isolate_pair, bridge, star, pause_leader]


def schedule(choices: random.Random, changes_members: bool) -> Iterator[Fault]:
    """Never ends."""
    while True:
        yield from choices.sample(OF_THREE, len(OF_THREE))
        if changes_members:
            yield from [add_server] * 2
            yield from choices.sample(OF_FIVE, len(OF_FIVE))
            yield from [kill_leader_during_removal] * 2


def inject(fault: Fault, workload: Workload, choices: random.Random) -> None:
    cluster = workload.cluster
    leader = cluster.leader()
    followers = [server for server in cluster.members if server is not leader]
    choices.shuffle(followers)
    print(f"{time.strftime('%T')} {fault.__name__}: {leader.name} leads {len(cluster.members)} servers", flush=True)
    with contextlib.ExitStack() as undo:
        with contextlib.ExitStack() as after_failover:
            fault(Scene(workload, choices, leader, followers, after_failover, undo))
            workload.wait_for_write(cluster.members, FAILOVER_LIMIT_S)
        time.sleep(HOLD_S)
    for server in cluster.members:
        server.heal()
    wait_for_recovery(workload)


def wait_for_recovery(workload: Workload) -> None:
    workload.cluster.check_running()
    for server in workload.cluster.members:
        workload.wait_for_write([server], RECOVERY_LIMIT_S)
