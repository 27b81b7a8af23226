#!/usr/bin/env python3
"""Runs one case of the package `nodes` on a new cluster of one server and two nodes. Run it under `.ci/isolated --root`."""

import argparse
import contextlib
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

from lab.failure import Failure
from lab.machines import require_isolation

# Each import adds its cases to the table.
from nodes import (  # noqa: F401
    firewall,
    handshakes,
    kept_pods,
    moved_directory,
    pod_ranges,
    remedies,
    removed_pods,
    saved_view,
    waits,
)
from nodes.case import CASES, Case
from nodes.cluster import SmallCluster
from outages import application


def run(program: Path, folder: Path, case: Case) -> None:
    with contextlib.ExitStack() as cleanup:
        application.build_images(folder)
        cluster = SmallCluster(program, folder, cleanup)
        cluster.start()
        try:
            case(cluster)
        finally:
            with contextlib.suppress(Failure):
                cluster.run_once(f"kubectl --request-timeout=5s get nodes,pods,events -o wide >{folder}/objects.log")


def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"Cases: {', '.join(CASES)}")
    parser.add_argument("reckon", type=Path)
    parser.add_argument("case", choices=CASES, metavar="case")
    arguments = parser.parse_args()
    require_isolation()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))

    begin = time.monotonic()
    folder = Path(tempfile.mkdtemp(prefix="nodes"))
    print(f"The logs are in {folder}, and stay after a failure.")
    try:
        run(arguments.reckon, folder, CASES[arguments.case])
    except Failure as error:
        return f"{arguments.case} FAILED: {error}"

    shutil.rmtree(folder)
    print(f"{arguments.case} passed in {time.monotonic() - begin:.0f} s.")
    return None


if __name__ == "__main__":
    sys.exit(main())
