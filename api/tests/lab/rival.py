#!/usr/bin/env python3
"""Chooses the build of Kubernetes that Reckon is compared with: the one in the folder that `--rival` or RECKON_RIVAL names, or else the one on the PATH.

Run as a program, it prints the PATH with that choice, for shell scripts.
"""

import argparse
import os
import re
import subprocess
import sys
from pathlib import Path

VARIABLE = "RECKON_RIVAL"
PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")


def add_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rival", type=Path, metavar="DIR", help=f"a directory with {', '.join(PROGRAMS)} [default: ${VARIABLE}, or else the PATH]")


def select(folder: Path | None = None) -> None:
    """Puts the folder first on the PATH of this process and its children, so its other programs, such as kubectl, are used too."""
    named = folder or os.environ.get(VARIABLE)
    if not named:
        return

    chosen = Path(named).resolve()
    if missing := [name for name in PROGRAMS if not os.access(chosen / name, os.X_OK)]:
        sys.exit(f"{chosen} lacks {', '.join(missing)}")
    os.environ[VARIABLE] = str(chosen)
    os.environ["PATH"] = f"{chosen}:{os.environ['PATH']}"


def minor() -> int:
    """The minor version of the selected build: 34 for 1.34.3."""
    printed = subprocess.check_output(["kube-apiserver", "--version"], text=True).strip()
    found = re.search(r"\bv1\.(\d+)\.", printed)
    if not found:
        sys.exit(f"kube-apiserver reports {printed!r}; use a build that has its version of Kubernetes compiled in")
    return int(found[1])


if __name__ == "__main__":
    select()
    print(os.environ["PATH"])
