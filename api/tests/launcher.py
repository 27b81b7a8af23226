#!/usr/bin/env python3
"""Starts and stops clusters and processes for shell and TypeScript, with lab/:

  launcher.py run RECKON COMMAND…    runs COMMAND with the $KUBECONFIG of a fresh `reckon up`, and then deletes that cluster.
                                     RECKON_UP has its flags (default: one server, no agent). RECKON_LOGS may name a folder for its logs.
  launcher.py start NAME COMMAND…    starts COMMAND in the background, with the files NAME.log and NAME.pid.
  launcher.py stop NAME [SIGNAL]     ends it, with TERM by default, and fails unless it exits with 0.

`reckon up`, `mirror` and `fork` are awaited until they are ready. `--api-port=free` stands for ports that no other test has.
"""

import contextlib
import fcntl
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from lab.clusters import up
from lab.processes import FREE_PORT, STOP_LIMIT_S, LaunchError, running
from lab.waiting import holds_within


def run(program: str, command: list[str]) -> int:
    flags = os.environ.get("RECKON_UP", "--servers 1 --agents 0").split()
    with tempfile.TemporaryDirectory() as work:
        folder = Path(work, "data")
        try:
            with up(program, folder, FREE_PORT, *flags) as kubeconfig:
                return subprocess.call(command, env=os.environ | {"KUBECONFIG": str(kubeconfig)})
        finally:
            if logs := os.environ.get("RECKON_LOGS"):
                os.makedirs(logs, exist_ok=True)
                for log in folder.glob("*.log"):
                    shutil.copy(log, logs)


def start(name: str, command: list[str]) -> int:
    """A child stays behind as the process's parent. It keeps NAME.exit locked until it has written the exit code there."""
    reader, writer = os.pipe()
    if os.fork():
        os.close(writer)
        return 0 if os.read(reader, 1) else 1
    with open(f"{name}.exit", "w") as code:
        if not try_lock(code.fileno()):
            raise LaunchError(f"{name} still runs")
        with running(Path(f"{name}.log"), *command) as process:
            Path(f"{name}.pid").write_text(f"{process.pid}\n")
            # The caller may be reading these to their end.
            for descriptor in range(3):
                os.dup2(os.open(os.devnull, os.O_RDWR), descriptor)
            os.write(writer, b"!")
            code.write(str(process.wait()))
    return 0


def try_lock(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def stop(name: str, signal_name: str = "TERM") -> int:
    with open(f"{name}.exit") as code:
        for number in [signal.Signals[f"SIG{signal_name}"], signal.SIGKILL]:
            if not try_lock(code.fileno()):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(Path(f"{name}.pid").read_text()), number)
            holds_within(STOP_LIMIT_S, lambda: try_lock(code.fileno()), pause_s=0.02)
        return 0 if code.read() == "0" else 1


def main() -> int | str | None:
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        match sys.argv[1:]:
            case ["run", program, *command] if command:
                return run(program, command)
            case ["start", name, *command] if command:
                return start(name, command)
            case ["stop", name, *rest] if len(rest) <= 1:
                return stop(name, *rest)
    except (LaunchError, OSError) as error:
        return str(error)
    return __doc__


if __name__ == "__main__":
    sys.exit(main())
