#!/usr/bin/env python3
"""Checks that writes, gets, lists and watches on three to five real servers are linearizable under faults. Run it under `.ci/isolated --root`.

The seed draws the faults and the requests, but their timing differs from run to run.
"""

import argparse
import collections
import contextlib
import pickle
import random
import re
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

from outages.machines import Failure, shell, until
from registers import checker, faults
from registers.cluster import Cluster, Server
from registers.record import Record, Write
from registers.workload import Workload

# No fault of this check damages a disk or hangs a controller.
FALSE_ALARM = re.compile(r".*(was rolled back|other entries|diverged|controller hangs|archive cannot be restored).*")


def upgrade(server: Server, program: Path, workload: Workload) -> None:
    print(f"{time.strftime('%T')} upgrade: {server.name}", flush=True)
    server.stop(signal.SIGTERM)
    server.program = program
    server.start()
    faults.wait_for_recovery(workload)


def run_faults(workload: Workload, program: Path, seconds: float, is_upgrade: bool) -> None:
    """The upgrades divide the time evenly, so that each mixture of releases meets faults."""
    choices = random.Random(workload.seed)
    schedule = faults.schedule(choices, changes_members=not is_upgrade)
    members = workload.cluster.members
    old_servers = choices.sample(members, len(members)) if is_upgrade else []
    phases = len(old_servers) + 1
    begin = time.monotonic()
    for phase in range(1, phases + 1):
        while time.monotonic() < begin + seconds * phase / phases:
            faults.inject(next(schedule), workload, choices)
        if old_servers:
            upgrade(old_servers.pop(), program, workload)


def check_servers(cluster: Cluster) -> None:
    def is_at_newest_level() -> bool:
        statuses = map(cluster.status, cluster.members)
        return all(status and status["level"] == status["supportedLevel"] for status in statuses)

    until("the newest format level", is_at_newest_level)
    for log in cluster.folder.glob("*.log"):
        if alarm := FALSE_ALARM.search(log.read_text(errors="replace")):
            raise Failure(f"{log.name} has a false alarm: {alarm.group()}")
    verify = f"backup verify --backup=file://{cluster.folder}/archive --recovery-key-file={cluster.folder}/recovery.key --live --max-age=2m"
    cluster.leader().reckon(verify)


def report(record: Record, verdict: checker.Verdict, seconds: float) -> None:
    answered = sum(request.is_answered for request in record.requests)
    writes = sum(isinstance(request, Write) and request.has_succeeded for request in record.requests)
    print(f"{answered} requests were answered in {seconds:.0f} s: {answered / seconds:.0f} requests a second.")
    print(f"Acknowledged writes: {writes}. Watch events: {sum(len(watch.seen) for watch in record.watches)}.")
    print(f"Responses by code, where 0 is none: {dict(sorted(collections.Counter(request.code for request in record.requests).items()))}")
    print(f"Stale lists with resourceVersion=0, which are allowed: {verdict.allowed_stale_lists}.")
    for anomaly, occurrences in verdict.anomalies.items():
        print(f"ANOMALY: {anomaly.value}. The first of {len(occurrences)}: {occurrences[0]}")


def run(folder: Path, program: Path, released: Path | None, seconds: float, seed: int) -> None:
    with contextlib.ExitStack() as cleanup:
        cluster = Cluster(folder, released or program, cleanup)
        workload = Workload(cluster, seed, cleanup)
        begin = time.monotonic()
        run_faults(workload, program, seconds, is_upgrade=released is not None)
        workload.stop_clients()
        elapsed_s = time.monotonic() - begin
        record = workload.complete_record()
        verdict = checker.check(record)
        report(record, verdict, elapsed_s)
        if verdict.anomalies:
            (folder / "record.pickle").write_bytes(pickle.dumps(record))
            raise Failure("the responses are not linearizable; record.pickle has them all")
        check_servers(cluster)


def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("reckon", type=Path)
    parser.add_argument("seconds", type=float, help="no fault begins after this time")
    parser.add_argument("seed", type=int)
    parser.add_argument("--upgrade-from", type=Path, metavar="PROGRAM", help="start on this program, and upgrade the servers one by one between the faults")
    arguments = parser.parse_args()
    if "nowhere" not in shell("ip link"):
        parser.error("run this under .ci/isolated --root")
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    folder = Path(tempfile.mkdtemp(prefix="registers"))
    try:
        run(folder, arguments.reckon, arguments.upgrade_from, arguments.seconds, arguments.seed)
    except Failure as error:
        return f"Seed {arguments.seed} failed: {error}\nThe servers' logs and data are in {folder}."
    shutil.rmtree(folder)
    print(f"Seed {arguments.seed} passed.")
    return None


if __name__ == "__main__":
    sys.exit(main())
