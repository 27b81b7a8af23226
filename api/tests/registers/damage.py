"""Corrupts a file in a server's data directory, lets the server run on it, and replaces the server."""

import enum
import signal
import time
from pathlib import Path

from lab.failure import Failure
from lab.waiting import until

from .cluster import Cluster
from .server import Server

DAMAGED_BYTES = 16
# A damaged server that starts is asked by the clients for so long.
SERVING_S = 8


class FileType(enum.Enum):
    """The values are the files' extensions."""

    LOG_SEGMENT = "segment"
    BLOB = "blob"
    TABLE = "sst"


def files_of(server: Server, file_type: FileType) -> list[Path]:
    """Those of the log and the live database, and not of snapshots."""
    return [file for file in server.data.glob(f"*/*.{file_type.value}") if not file.parent.name.startswith("snapshot")]


def used_bytes(file: Path) -> int:
    """Log segments are preallocated, so the zeros at the end do not count."""
    return len(file.read_bytes().rstrip(b"\0"))


def corrupt(file: Path) -> None:
    middle = used_bytes(file) // 2
    content = bytearray(file.read_bytes())
    for offset in range(middle, middle + DAMAGED_BYTES):
        content[offset] ^= 0xA5
    file.write_bytes(content)


def check_exit_reason(name: str, log: str) -> None:
    if "corrupt" not in log:
        raise Failure(f"the damaged server {name} has exited without reporting corruption")


def damage_and_replace(cluster: Cluster, server: Server, file_type: FileType) -> None:
    until(f"a .{file_type.value} file on {server.name}", lambda: files_of(server, file_type))
    server.stop(signal.SIGTERM)
    file = max(files_of(server, file_type), key=used_bytes)
    corrupt(file)

    # A log of its own, so that no earlier damage explains an exit.
    usual_log = server.log
    server.log = usual_log.with_suffix(f".damaged-{file_type.value}-{time.strftime('%H%M%S')}.log")
    server.start()
    until(f"the damaged {server.name} to serve or to exit", lambda: server.has_exited() or cluster.is_ready(server))
    if not server.has_exited():
        time.sleep(SERVING_S)

    if server.has_exited():
        check_exit_reason(server.name, server.log.read_text(errors="replace"))
    print(f"  {file.relative_to(cluster.folder)}: the server {'exits' if server.has_exited() else 'serves'}", flush=True)

    server.stop()
    server.log = usual_log
    cluster.replace(server)
