#!/usr/bin/env python3
"""Starts and stops the clusters of every test script and benchmark script. Python imports it; shell and TypeScript call it:

  launcher.py run RECKON COMMAND…    runs COMMAND with the $KUBECONFIG of a fresh `reckon up`, and then deletes that cluster.
                                     RECKON_UP has its flags (default: one server, no agent). RECKON_LOGS may name a folder for its logs.
  launcher.py start NAME COMMAND…    starts COMMAND in the background, with the files NAME.log and NAME.pid.
  launcher.py stop NAME [SIGNAL]     ends it, with TERM by default, and fails unless it exits with 0.

`reckon up`, `mirror` and `fork` are awaited until they are ready. `--api-port=free` stands for ports that no other test has.
"""

import base64
import contextlib
import fcntl
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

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
    """Runs a process for the duration of the block, and appends its output to the log."""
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


@contextlib.contextmanager
def up(program: str, folder: Path, *flags: str) -> Iterator[Path]:
    """Runs `reckon up` on a data directory, and gives its kubeconfig."""
    folder.mkdir(parents=True, exist_ok=True)
    with running(folder / "up.log", program, "up", f"--data-dir={folder}", *flags):
        yield folder / "admin.kubeconfig"


def client_tls(kubeconfig: Path) -> ssl.SSLContext:
    """For a kubeconfig with one embedded client certificate."""
    pem = {name: base64.b64decode(data).decode() for name, data in re.findall(r"([a-z-]+)-data: (\S+)", kubeconfig.read_text())}
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(cadata=pem["certificate-authority"])
    with tempfile.NamedTemporaryFile("w") as file:
        print(pem["client-certificate"] + pem["client-key"], file=file, flush=True)
        tls.load_cert_chain(file.name)
    return tls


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
            deadline = time.monotonic() + STOP_LIMIT_S
            if not try_lock(code.fileno()):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(Path(f"{name}.pid").read_text()), number)
            while not try_lock(code.fileno()) and time.monotonic() < deadline:
                time.sleep(0.02)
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
