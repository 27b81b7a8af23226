"""The judge's own record of what the application saw, and the verdict on it."""

import collections
import contextlib
import itertools
import os
import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

from lab.failure import Failure

from . import application
from .cluster import Cluster
from .programs import REQUEST_TIMEOUT_S

# A client that is silent for longer has stalled. A resolver repeats a lost query after 5 s, and a webhook's call may take 10.
MAX_SILENCE_S = {"web": 4.5, "egress": 4.5, "database": 5.5, "webhook": 12}


@dataclass
class Request:
    begin: float
    client: str
    is_ok: bool
    detail: str

    @property
    def part(self) -> str:
        return self.client.split(".")[0]


@dataclass
class Allowance:
    # A part such as `database`, or a narrower start of clients' names such as `database.shared`.
    part: str
    begin: float
    end: float

    def covers(self, request: Request) -> bool:
        return request.client.startswith(f"{self.part}.") and self.begin - REQUEST_TIMEOUT_S <= request.begin <= self.end


@dataclass
class DatabaseServer:
    directory: Path
    # The oldest of its processes, by its id outside the nodes.
    first_pid: str


def database_servers(cluster: Cluster) -> list[DatabaseServer]:
    """One for each container whose PostgreSQL processes work in a data directory."""
    directories = {path.stat().st_ino: path for pattern in ("export/postgres", "node-?/volumes/*/postgres") for path in cluster.folder.glob(pattern)}
    processes: dict[tuple[Path, str], dict[str, str]] = collections.defaultdict(dict)
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            directory = directories.get(os.stat(f"/proc/{pid}/cwd").st_ino)
            if directory and Path(f"/proc/{pid}/comm").read_text() == "postgres\n":
                parent = Path(f"/proc/{pid}/stat").read_text().split()[3]
                processes[directory, os.readlink(f"/proc/{pid}/ns/pid")][pid] = parent

    return [DatabaseServer(directory, next(pid for pid in parents if parents[pid] not in parents)) for (directory, _), parents in processes.items()]


def failures(requests: Iterable[Request]) -> list[Request]:
    """The failed requests, and one for each end of a stall."""
    found = []
    for client, own in itertools.groupby(sorted(requests, key=lambda it: (it.client, it.begin)), lambda it: it.client):
        series = [it for it in own if it.part != "forbidden"]
        found += [it for it in series if not it.is_ok]
        for one, following in itertools.pairwise(series):
            if following.begin - one.begin > MAX_SILENCE_S[one.part]:
                found += [Request(at, client, False, "stalled") for at in (one.begin, following.begin - MAX_SILENCE_S[one.part])]
    return found


def undeclared(requests: list[Request], allowances: list[Allowance]) -> list[Request]:
    intrusions = [it for it in requests if it.part == "forbidden" and it.is_ok]
    return intrusions + [it for it in failures(requests) if not any(allowance.covers(it) for allowance in allowances)]


def describe(requests: list[Request], origin: float) -> list[str]:
    times = collections.defaultdict(list)
    for request in requests:
        times[f"{request.client}: {request.detail[:300]}"].append(request.begin - origin)
    return [f"{what}: {len(own)} from {min(own):.1f} to {max(own):.1f} s" for what, own in times.items()]


class Record:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.log = cluster.cleanup.enter_context((cluster.folder / "app/requests").open())
        self.unfinished_line = ""
        self.requests: list[Request] = []
        self.rows: dict[str, set[str]] = collections.defaultdict(set)
        self.has_seen_two_writers = False
        self.writers = 0
        for step in (self.write_through_webhook, self.count_writers):
            threading.Thread(target=self.repeat, args=(step,), daemon=True).start()

    def repeat(self, step: Callable[[], None]) -> None:
        while not self.log.closed:
            step()
            time.sleep(0.5)

    def write_through_webhook(self) -> None:
        begin = time.time()
        try:
            response, text = self.cluster.request("/api/v1/namespaces/default/limitranges?dryRun=All", application.named("v1", "LimitRange", "any"))
            is_reviewed = response.status == 201 and "reviewed" in response.getheader("Warning", "")
            self.requests.append(Request(begin, "webhook.write", is_reviewed, text))
        except Failure as error:
            self.requests.append(Request(begin, "webhook.write", False, str(error)))

    def count_writers(self) -> None:
        servers = database_servers(self.cluster)
        self.writers = len(servers)
        self.has_seen_two_writers |= len(servers) > len({server.directory for server in servers})

    def since(self, begin: float) -> list[Request]:
        *lines, self.unfinished_line = (self.unfinished_line + self.log.read()).split("\n")
        for line in lines:
            at, client, outcome, detail = line.split(" ", 3)
            request = Request(float(at), client, outcome == "ok", detail)
            self.requests.append(request)
            if request.part == "database" and request.is_ok:
                self.rows[client.split(".")[1]].add(detail)
        return [it for it in self.requests if it.begin >= begin]

    def is_calm(self) -> bool:
        """Whether all is well. Otherwise the failure says what is not."""
        recent = self.since(time.time() - 4)
        silent = application.client_names(self.cluster) - {it.client for it in recent}
        if problems := [*describe(undeclared(recent, []), time.time()), *(f"{client} is silent" for client in silent)]:
            raise Failure("; ".join(problems))
        return self.writers == len(application.DATABASES)

    def two_writers(self) -> list[str]:
        """The part of `damage` that needs no running database."""
        found = ["two PostgreSQL servers ran on one volume"] if self.has_seen_two_writers else []
        self.has_seen_two_writers = False
        return found

    def damage(self) -> list[str]:
        """What has happened to the data since the last call."""
        found = self.two_writers()
        for name, acknowledged in self.rows.items():
            if lost := acknowledged - set(application.query(self.cluster, name, "select id from rows")):
                found.append(f"the database {name} lost {len(lost)} of {len(acknowledged)} acknowledged rows")
                acknowledged.difference_update(lost)
        return found
