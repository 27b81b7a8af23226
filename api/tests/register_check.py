#!/usr/bin/env python3
"""Checks three to five real servers under faults: writes, gets, lists and watches must be linearizable. Run it under `.ci/isolated --root`.

The seed draws the faults and the requests, but their timing differs from run to run.
"""

import argparse
import collections
import contextlib
import os
import pickle
import shutil
import signal
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from lab.failure import Failure
from lab.machines import require_isolation
from registers import checker, fault_run, faults, final_checks, kill_loop
from registers.cluster import Cluster
from registers.record import Record, Write
from registers.workload import Workload

FAULTS_BY_NAME = {fault.__name__: fault for fault in faults.OF_THREE + faults.REPLACEMENTS}


@dataclass
class Options:
    program: Path
    seconds: float | None
    seed: int
    upgrade_from: Path | None
    is_kill_loop: bool
    # Empty for all faults.
    only: list[faults.Fault]


def report(record: Record, verdict: checker.Verdict, fault_count: int, seconds: float) -> None:
    answered = sum(request.is_answered for request in record.requests)
    writes = sum(isinstance(request, Write) and request.has_succeeded for request in record.requests)
    print(f"{answered} requests were answered in {seconds:.0f} s, under {fault_count} faults: {answered / seconds:.0f} requests a second.")
    print(f"Acknowledged writes: {writes}. Watch events: {sum(len(watch.seen) for watch in record.watches)}.")
    print(f"Responses by code, where 0 is none: {dict(sorted(collections.Counter(request.code for request in record.requests).items()))}")
    print(f"Stale lists with resourceVersion=0, which are allowed: {verdict.allowed_stale_lists}.")
    for anomaly, occurrences in verdict.anomalies.items():
        print(f"ANOMALY: {anomaly.value}. The first of {len(occurrences)}: {occurrences[0]:.2000}")


def run(folder: Path, options: Options, cleanup: contextlib.ExitStack) -> None:
    flags = kill_loop.SERVER_FLAGS if options.is_kill_loop else fault_run.SERVER_FLAGS
    bulk_pause_s = kill_loop.BULK_PAUSE_S if options.is_kill_loop else fault_run.BULK_PAUSE_S
    # The format level then rises among the faults, once the last server is upgraded.
    os.environ["RECKON_MANUAL_UPGRADE"] = "false"
    cluster = Cluster(folder, options.upgrade_from or options.program, flags, cleanup)
    workload = Workload(cluster, options.seed, bulk_pause_s, cleanup)

    begin = time.monotonic()
    if options.is_kill_loop:
        fault_count = kill_loop.run(workload, options.seconds or 0)
    else:
        upgrade_to = options.program if options.upgrade_from else None
        fault_count = fault_run.FaultRun(workload, upgrade_to).run(options.seconds, options.only)
    workload.stop_clients()
    elapsed_s = time.monotonic() - begin

    record = workload.complete_record()
    verdict = checker.check(record)
    report(record, verdict, fault_count, elapsed_s)
    if verdict.anomalies:
        (folder / "record.pickle").write_bytes(pickle.dumps(record))
        raise Failure("the responses are not linearizable; record.pickle has them all")

    if options.is_kill_loop:
        # The servers had little time for writes, and the archive still waits for its killed owner's marker to expire.
        final_checks.check_write_counts(record, least=1)
    else:
        final_checks.check_write_counts(record, least=fault_count + 1)
        final_checks.check_backup(cluster, max(request.revision or 0 for request in record.requests))
    final_checks.check_servers(cluster)


def parse_options() -> Options:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("reckon", type=Path)
    parser.add_argument("--seconds", type=float, help="repeat the faults for this long (default: inject each fault once)")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--fault", action="append", choices=FAULTS_BY_NAME, metavar="NAME", help="inject only this fault of three servers; may be repeated")
    parser.add_argument("--upgrade-from", type=Path, metavar="PROGRAM", help="start on this program, and upgrade the servers one by one between the faults")
    parser.add_argument("--kill-loop", action="store_true", help="instead of the faults, kill and restart one, two or all servers in quick succession")
    arguments = parser.parse_args()

    if arguments.kill_loop and (arguments.fault or arguments.upgrade_from):
        parser.error("--kill-loop cannot be combined with --fault or --upgrade-from")
    require_isolation()

    return Options(
        program=arguments.reckon,
        seconds=arguments.seconds,
        seed=arguments.seed,
        upgrade_from=arguments.upgrade_from,
        is_kill_loop=arguments.kill_loop,
        only=[FAULTS_BY_NAME[name] for name in arguments.fault or []],
    )


def main() -> str | None:
    options = parse_options()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    folder = Path(tempfile.mkdtemp(prefix="registers"))
    try:
        with contextlib.ExitStack() as cleanup:
            run(folder, options, cleanup)
    except Failure as error:
        return f"Seed {options.seed} failed: {error}\nThe servers' logs and data are in {folder}."

    shutil.rmtree(folder)
    print(f"Seed {options.seed} passed.")
    return None


if __name__ == "__main__":
    sys.exit(main())
