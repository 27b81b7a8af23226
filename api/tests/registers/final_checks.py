"""The checks after the last fault, besides linearizability: enough writes, no false alarm, equal digests, and Reckon's own verifications."""

import collections
import re
from pathlib import Path
from typing import Any

from lab.failure import Failure
from lab.waiting import until

from .cluster import RECOVERY_LIMIT_S, Cluster
from .objects import COLLECTIONS, collection_of
from .record import Record, Write

# No fault rolls a disk back, hangs a controller or touches the archive. A damaged file must be reported as corrupt, and not as one of these.
FALSE_ALARM = re.compile(r"was rolled back|other entries|diverged|controller hangs|archive cannot be restored")


def check_write_counts(record: Record, least: int) -> None:
    """A record with hardly any writes is linearizable, but proves nothing."""
    counts = collections.Counter(collection_of(it.key) for it in record.requests if isinstance(it, Write) and it.has_succeeded)
    for collection in COLLECTIONS.values():
        if counts[collection] < least:
            raise Failure(f"{collection.path()} has only {counts[collection]} acknowledged writes, fewer than {least}")


def check_logs(folder: Path) -> None:
    for log in folder.glob("*.log"):
        for line in log.read_text(errors="replace").splitlines():
            if FALSE_ALARM.search(line):
                raise Failure(f"{log.name} has a false alarm: {line}")


def check_digests(cluster: Cluster) -> None:
    statuses: list[Any] = []

    def is_at_one_revision() -> bool:
        statuses[:] = map(cluster.status, cluster.members)
        return all(statuses) and len({status["revision"] for status in statuses}) == 1

    until("all servers to reach one revision", is_at_one_revision, RECOVERY_LIMIT_S)
    digests = {status["name"]: status["digest"] for status in statuses}
    if len(set(digests.values())) != 1 or not all(digests.values()):
        raise Failure(f"the servers' digests differ at one revision: {digests}")


def check_backup(cluster: Cluster, revision: int) -> None:
    """Waits until the backup has `revision`, so that the verification covers all faults."""

    def is_archived() -> bool:
        archive = cluster.status(cluster.leader()).get("archive", {})
        return (archive.get("revision") or 0) >= revision

    until(f"the archive to reach revision {revision}", is_archived)
    backup = f"--backup=file://{cluster.folder}/archive --recovery-key-file={cluster.folder}/recovery.key"
    print(cluster.leader().reckon(f"backup verify {backup} --live --max-age=2m"), flush=True)


def check_servers(cluster: Cluster) -> None:
    def is_at_newest_level() -> bool:
        statuses = map(cluster.status, cluster.members)
        return all(status and status["level"] == status["supportedLevel"] for status in statuses)

    until("the newest format level", is_at_newest_level)
    check_digests(cluster)

    for command in ["verify", "replay"]:
        print(cluster.leader().reckon(command), flush=True)

    cluster.check_running()
    check_logs(cluster.folder)
