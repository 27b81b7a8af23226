"""The clients: compare-and-swap writes, gets and paged lists on each server, and watches that move between the servers."""

import concurrent.futures
import contextlib
import itertools
import random
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any
from urllib.parse import quote

from outages.machines import PATIENCE_S, Failure, until

from .cluster import Cluster, Connection, Server
from .record import (
    KEYS,
    SELECTORS,
    Delete,
    Event,
    Get,
    Labels,
    List,
    Notification,
    Put,
    Record,
    Request,
    Version,
    Watch,
)

MAPS = "/api/v1/namespaces/default/configmaps"
# A client pauses for up to so long after a response, and for longer after a failure.
PAUSE_S = 0.02
FAILURE_PAUSE_S = 0.3
# A watch moves to another server after so long.
WATCH_S = 12
THREADS_MAX = 64
# Written last. Each selector matches one of them, so each watch can tell that it is complete.
END_MARKERS: dict[str, Labels] = {"end-1": {"reg": "y", "tier": "a", "zone": ""}, "end-2": {"reg": "y"}}


def revision_of(document: Any) -> int:
    return int(document["metadata"]["resourceVersion"])


def version_of(item: Any) -> Version:
    return Version(item["metadata"]["name"], revision_of(item), item["data"]["value"])


def config_map(name: str, labels: Labels, value: str) -> Any:
    return {"metadata": {"name": name, "labels": labels}, "data": {"value": value}}


def draw_labels(choices: random.Random) -> Labels:
    labels = {"reg": "y"}
    for name, values in (("tier", ["a", "b", "c"]), ("zone", ["", "x"])):
        if choices.random() < 0.7:
            labels[name] = choices.choice(values)
    # Around the most labels that the store indexes for one object.
    if choices.random() < 0.1:
        labels |= {f"many{number}": "y" for number in range(choices.randint(29, 34))}
    return labels


class Workload:
    def __init__(self, cluster: Cluster, seed: int, cleanup: contextlib.ExitStack) -> None:
        self.cluster = cluster
        self.seed = seed
        self.record = Record()
        # The revision of each register that a client saw last, which the next write expects.
        self.known: dict[str, int | None] = {}
        # For each server, when its last acknowledged write began.
        self.last_write: dict[str, float] = {}
        self.values = itertools.count()
        self.is_ending = threading.Event()
        self.is_closed = threading.Event()
        self.threads = cleanup.enter_context(concurrent.futures.ThreadPoolExecutor(THREADS_MAX))
        cleanup.callback(self.is_closed.set)
        cleanup.callback(self.is_ending.set)
        # Objects that no selector matches give the label index something to skip.
        self.first_revision = max(self.create(f"unlabelled-{number}", {}) for number in range(40))
        self.clients: list[concurrent.futures.Future[None]] = []
        self.watchers = [self.threads.submit(self.watch, selector) for selector in SELECTORS]
        for server in cluster.members:
            self.add_clients(server)

    def create(self, name: str, labels: Labels) -> int:
        """Creates an object that is no register, and returns its revision."""
        server = self.cluster.members[0]
        until(name, lambda: self.cluster.request(server, "POST", MAPS, config_map(name, labels, "")).code in (201, 409))
        response = self.cluster.request(server, "GET", f"{MAPS}/{name}")
        if response.code != 200:
            raise Failure(f"failed to read {name}: {response}")
        return revision_of(response.body)

    def add_clients(self, server: Server) -> None:
        """Readers have their own connections, so that they go on asking a server whose writes hang."""
        readers = [self.get, self.get, self.get, self.list_latest, self.list_latest, self.list_any]
        for number, actions in enumerate([[self.write], readers, readers, readers]):
            choices = random.Random(f"{self.seed} {server.name} {number}")
            self.clients.append(self.threads.submit(self.run_client, server, choices, actions))

    def run_client(self, server: Server, choices: random.Random, actions: Sequence[Callable[[Connection, random.Random], Request]]) -> None:
        with contextlib.closing(self.cluster.connect(server)) as connection:
            while server in self.cluster.members and not self.is_ending.is_set():
                request = choices.choice(actions)(connection, choices)
                time.sleep(choices.uniform(0, PAUSE_S) if request.is_answered else FAILURE_PAUSE_S)

    def send(self, connection: Connection, request: Request, method: str, path: str, body: object = None) -> Any:
        response = connection.request(method, path, body)
        request.end = time.monotonic()
        request.code = response.code
        return response.body

    def write(self, connection: Connection, choices: random.Random) -> Request:
        key = choices.choice(KEYS)
        expects = self.known.get(key)
        if expects and choices.random() < 0.1:
            return self.delete(connection, key, expects)
        put = Put(server=connection.server.name, start=time.monotonic(), key=key, expects=expects, value=str(next(self.values)), labels=draw_labels(choices))
        self.record.requests.append(put)
        body = config_map(key, put.labels, put.value)
        if expects:
            body["metadata"]["resourceVersion"] = str(expects)
            stored = self.send(connection, put, "PUT", f"{MAPS}/{key}", body)
        else:
            stored = self.send(connection, put, "POST", MAPS, body)
        if put.has_succeeded:
            put.revision = revision_of(stored)
            self.known[key] = put.revision
            self.last_write[put.server] = put.start
        return put

    def delete(self, connection: Connection, key: str, expects: int) -> Request:
        delete = Delete(server=connection.server.name, start=time.monotonic(), key=key, expects=expects)
        self.record.requests.append(delete)
        self.send(connection, delete, "DELETE", f"{MAPS}/{key}", {"preconditions": {"resourceVersion": str(expects)}})
        if delete.code in (200, 404):
            self.known[key] = None
        return delete

    def get(self, connection: Connection, choices: random.Random) -> Request:
        get = Get(server=connection.server.name, start=time.monotonic(), key=choices.choice(KEYS))
        self.record.requests.append(get)
        item = self.send(connection, get, "GET", f"{MAPS}/{get.key}")
        if get.has_succeeded:
            get.found = version_of(item)
            get.revision = get.found.revision
        if get.is_answered:
            self.known[get.key] = get.revision
        return get

    def list_latest(self, connection: Connection, choices: random.Random) -> Request:
        return self.list_pages(connection, choices, may_be_stale=False)

    def list_any(self, connection: Connection, choices: random.Random) -> Request:
        return self.list_pages(connection, choices, may_be_stale=True)

    def list_pages(self, connection: Connection, choices: random.Random, may_be_stale: bool) -> Request:
        request = List(server=connection.server.name, start=time.monotonic(), selector=choices.choice(list(SELECTORS)), may_be_stale=may_be_stale)
        self.record.requests.append(request)
        options = "&resourceVersion=0" if may_be_stale else choices.choice(["", "", "&limit=2"])
        path = f"{choices.choice([MAPS, '/api/v1/configmaps'])}?labelSelector={quote(request.selector)}{options}"
        page = self.send(connection, request, "GET", path)
        while request.has_succeeded:
            request.revision = request.revision or revision_of(page)
            request.found += map(version_of, page["items"])
            token = page["metadata"].get("continue")
            # A list with too many items is wrong already, and might never end.
            if not token or len(request.found) > len(KEYS):
                break
            page = self.send(connection, request, "GET", f"{path}&continue={quote(token)}")
        return request

    def follow(self, query: str, next_server: Callable[[], Server]) -> Iterator[Event]:
        """The events from the first revision to an end marker. Each stream resumes where the last one ended."""
        revision = self.first_revision
        while not self.is_closed.wait(FAILURE_PAUSE_S):
            connection = self.cluster.connect(next_server(), 2 * WATCH_S)
            for line in connection.stream(f"{MAPS}?watch=1&allowWatchBookmarks=true&timeoutSeconds={WATCH_S}&resourceVersion={revision}&{query}"):
                item = line["object"]
                if line["type"] == "ERROR":
                    break
                revision = revision_of(item)
                if line["type"] == "BOOKMARK":
                    continue
                if item["metadata"]["name"] in END_MARKERS:
                    return
                yield Event(line["type"], version_of(item), item["metadata"]["labels"])

    def watch(self, selector: str) -> None:
        watch = Watch(selector)
        self.record.watches.append(watch)
        choices = random.Random(f"{self.seed} {selector}")
        for event in self.follow(f"labelSelector={quote(selector)}", lambda: choices.choice(self.cluster.members[:])):
            watch.seen.append(Notification(event.type, event.version.key, event.version.revision))

    def read_order(self, server: Server) -> None:
        self.record.orders[server.name] = list(self.follow("", lambda: server))

    def wait_for_write(self, servers: list[Server], seconds: float) -> None:
        """Until one of the servers acknowledges a write that began after this call."""
        since = time.monotonic()
        names = [server.name for server in servers]
        until(f"a write on {' or '.join(names)}", lambda: any(self.last_write.get(name, 0) > since for name in names), seconds)

    def stop_clients(self) -> None:
        self.is_ending.set()
        for client in self.clients:
            client.result()

    def complete_record(self) -> Record:
        """Lets the watches catch up, and reads each server's events. The clients must have stopped."""
        end_revision = min(self.create(name, labels) for name, labels in END_MARKERS.items())
        readers = [self.threads.submit(self.read_order, server) for server in self.cluster.members]
        streams = concurrent.futures.wait([*self.watchers, *readers], PATIENCE_S)
        for stream in streams.done:
            stream.result()
        if streams.not_done:
            raise Failure(f"{len(streams.not_done)} watches did not reach the last revision")
        # A write that timed out can still be applied between the markers.
        for watch in self.record.watches:
            watch.seen = [it for it in watch.seen if it.revision < end_revision]
        return self.record
