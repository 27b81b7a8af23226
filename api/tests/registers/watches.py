"""Watches that move between the servers during the faults, and each server's order of events at the end."""

import concurrent.futures
import heapq
import random
import threading
from collections.abc import Callable, Iterator
from urllib.parse import quote

from lab.failure import Failure
from lab.waiting import PATIENCE_S

from .cluster import Cluster
from .objects import BULK, COLLECTIONS, Labels, revision_of, version_of
from .record import EVERYTHING, LABEL_SELECTORS, Event, Notification, Record, Watch
from .server import Server

# A watch moves to another server after so long.
WATCH_S = 6
RECONNECT_PAUSE_S = 0.3
# Written last, in each collection. Each selector matches one of them, so each watch can tell that it is complete.
END_MARKERS: dict[str, Labels] = {"end-1": {"reg": "y", "tier": "a", "zone": ""}, "end-2": {"reg": "y"}}


class Watches:
    def __init__(self, cluster: Cluster, record: Record, first_revision: int, threads: concurrent.futures.Executor) -> None:
        self.cluster = cluster
        self.record = record
        self.first_revision = first_revision
        self.threads = threads
        self.is_closed = threading.Event()
        self.streams: list[concurrent.futures.Future[None]] = []

    def start(self, seed: int) -> None:
        for collection in COLLECTIONS.values():
            selectors = [EVERYTHING] if collection is BULK else LABEL_SELECTORS
            for selector in selectors:
                watch = Watch(collection, selector)
                self.record.watches.append(watch)
                choices = random.Random(f"{seed} {collection.prefix} {selector}")
                self.streams.append(self.threads.submit(self.run_watch, watch, choices))

    def run_watch(self, watch: Watch, choices: random.Random) -> None:
        for event in self.follow(watch, lambda: choices.choice(self.cluster.members[:])):
            watch.seen.append(Notification(event.type, event.version.key, event.version.revision))

    def read_order(self, server: Server, end_revision: int) -> None:
        """Merges the collections' events without sorting, which would hide a stream that is out of order."""
        streams = [list(self.follow(Watch(collection, EVERYTHING), lambda: server)) for collection in COLLECTIONS.values()]
        events = heapq.merge(*streams, key=lambda event: event.version.revision)
        self.record.orders[server.name] = [event for event in events if event.version.revision < end_revision]

    def follow(self, watch: Watch, next_server: Callable[[], Server]) -> Iterator[Event]:
        """The registers' events from the first revision to an end marker. Each stream resumes where the last one ended."""
        path = f"{watch.collection.path()}?watch=1&allowWatchBookmarks=true&timeoutSeconds={WATCH_S}&labelSelector={quote(watch.selector)}"
        watch.positions.append(self.first_revision)
        while not self.is_closed.is_set():
            connection = self.cluster.connect(next_server(), 2 * WATCH_S)
            for line in connection.stream(f"{path}&resourceVersion={watch.positions[-1]}"):
                if line["type"] == "ERROR":
                    break
                item = line["object"]
                watch.positions.append(revision_of(item))
                if line["type"] == "BOOKMARK":
                    continue

                name = item["metadata"]["name"]
                if name in END_MARKERS:
                    return
                if watch.collection.has_register(name):
                    yield Event(line["type"], version_of(item), item["metadata"].get("labels", {}))
            self.is_closed.wait(RECONNECT_PAUSE_S)

    def finish(self) -> None:
        """Lets the watches catch up, and reads each server's events. The clients must have stopped."""
        markers = [(collection, name) for collection in COLLECTIONS.values() for name in END_MARKERS]
        end_revision = min(self.cluster.create(collection.path(), collection.document(name, END_MARKERS[name], "")) for collection, name in markers)
        self.streams += [self.threads.submit(self.read_order, server, end_revision) for server in self.cluster.members]

        streams = concurrent.futures.wait(self.streams, PATIENCE_S)
        for stream in streams.done:
            stream.result()
        if streams.not_done:
            raise Failure(f"{len(streams.not_done)} watches did not reach the last revision")

        # A write that timed out can still be applied between the markers.
        for watch in self.record.watches:
            watch.seen = [it for it in watch.seen if it.revision < end_revision]
