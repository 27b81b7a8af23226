"""Starts and stops processes, and runs shell commands."""

import contextlib
import re
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from .failure import Failure
from .waiting import PATIENCE_S, until

START_LIMIT_S = 300
# An agent may take a minute to stop its pods.
STOP_LIMIT_S = 100
FREE_PORT = "--api-port=free"
PRINT_READY = {"up", "mirror", "fork"}


class LaunchError(Exception):
    """A failure whose message has the end of the log."""


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def free_ports() -> Iterator[int]:
    """The first of ten ports, reserved as in `free_ports` of the Rust harness."""
    for first in range(20_000, 26_000, 10):
        with socket.socket(socket.AF_UNIX) as reservation:
            try:
                reservation.bind(f"\0reckon-test-ports-{first}")
            except OSError:
                continue
            if not any(map(is_listening, range(first, first + 10))):
                yield first
                return
    raise LaunchError("no port is free")


@contextlib.contextmanager
def running(log: Path, *command: str, wait: bool = True, stop_with: int = signal.SIGTERM) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a process for the duration of the block, and appends its output to the log.

    With `wait`, `reckon up`, `mirror` and `fork` are awaited until they are ready. FREE_PORT stands for ports that no other test has.
    """
    with free_ports() if FREE_PORT in command else contextlib.nullcontext() as port, log.open("ab") as output:
        words = [f"--api-port={port}" if word == FREE_PORT else word for word in command]
        offset, deadline = output.tell(), time.monotonic() + START_LIMIT_S
        process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        try:
            while wait and PRINT_READY.intersection(words[1:2]) and not re.search(rb"(?m)^ready: ", log.read_bytes()[offset:]):
                if process.poll() is not None or time.monotonic() > deadline:
                    raise LaunchError(f"{' '.join(words)} did not get ready:\n{log.read_text(errors='replace')[-4000:]}")
                time.sleep(0.05)
            yield process
        finally:
            process.send_signal(stop_with)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(STOP_LIMIT_S)
            process.kill()
            process.wait()


def shell(script: str, stdin: str = "", *prefix: str) -> str:
    """Returns the standard output. `prefix` is a command that runs the shell, such as nsenter."""
    done = subprocess.run([*prefix, "bash", "-ec", script], input=stdin, text=True, capture_output=True, timeout=2 * PATIENCE_S, check=False)
    if done.returncode:
        raise Failure(f"{script}: {done.stdout}{done.stderr}")
    return done.stdout.strip()


def child_of(process: subprocess.Popen[bytes]) -> int:
    until("a child process", lambda: shell(f"pgrep -P {process.pid}"))
    return int(shell(f"pgrep -P {process.pid}"))
