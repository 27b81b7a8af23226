"""Kills the leader, one server, two and all three in turn, and restarts them at once. The next kill does not wait until they have caught up."""

import itertools
import time

from lab.failure import Failure

from .cluster import Cluster
from .server import Server, kill
from .workload import Workload

# The defaults, with their short election timeout, leave more of the time for writes.
SERVER_FLAGS: list[str] = []
BULK_PAUSE_S = 0.02
# The time of load between two kills.
PAUSE_S = 1.5
# The first rounds have every kind of kill.
KINDS = 4
# With fewer kills than this, the servers took too long to come back.
KILLS_PER_SECOND_MIN = 0.25


def victims_of(cluster: Cluster, round_number: int) -> list[Server]:
    first = round_number % 3
    rotated = cluster.members[first:] + cluster.members[:first]
    match round_number % 8:
        case 0 | 4 | 6:
            return [cluster.leader()]
        case 1 | 5:
            return rotated[:1]
        case 3:
            return rotated
        case _:
            return rotated[:2]


def check_kill_count(kills: int, seconds: float) -> None:
    if kills < seconds * KILLS_PER_SECOND_MIN:
        raise Failure(f"only {kills} servers were killed in {seconds:.0f} s")


def run(workload: Workload, seconds: float) -> int:
    """Goes on after `seconds` until every kind of kill has happened. Returns the number of rounds."""
    cluster = workload.cluster
    deadline = time.monotonic() + seconds
    kills = 0
    for round_number in itertools.count():
        workload.wait_for_write(cluster.members)
        time.sleep(PAUSE_S)
        if round_number >= KINDS and time.monotonic() > deadline:
            break

        victims = victims_of(cluster, round_number)
        print(f"{time.strftime('%T')} kill: {' '.join(victim.name for victim in victims)}", flush=True)
        kill(victims)
        for victim in victims:
            victim.start()
        kills += len(victims)

    workload.wait_for_recovery()
    check_kill_count(kills, seconds)
    return round_number
