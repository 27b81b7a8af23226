"""Runs the clients of each server and the watches, from the first request to the complete record."""

import concurrent.futures
import contextlib
import functools
import random
import threading
import time
from collections.abc import Callable, Sequence

from lab.waiting import until

from .client import Client, Shared
from .cluster import RECOVERY_LIMIT_S, Cluster
from .objects import (
    BULK,
    COLLECTIONS,
    CONFIG_MAPS,
    CUSTOM,
    CUSTOM_DEFINITION,
    Collection,
)
from .record import Record, Request
from .server import Server
from .watches import Watches

# A client pauses for up to so long after a response, and for longer after a failure.
PAUSE_S = 0.02
FAILURE_PAUSE_S = 0.3
THREADS_MAX = 64
# The time for a majority to take a write during a fault.
FAILOVER_LIMIT_S = 50

Action = Callable[[Client], Request]
READS: list[Action] = [Client.get, Client.get, Client.get, Client.list_latest, Client.list_latest, Client.list_any]


def create_collections(cluster: Cluster) -> int:
    """Returns a revision that precedes every register."""
    cluster.create("/api/v1/namespaces", {"metadata": {"name": BULK.namespace}})
    cluster.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", CUSTOM_DEFINITION)
    for server in cluster.members:
        until(f"{server.name} to serve the custom resource", functools.partial(cluster.get, server, CUSTOM.path()))

    # Objects that no label selector matches give the label index something to skip.
    return max(cluster.create(CONFIG_MAPS.path(), CONFIG_MAPS.document(f"unlabelled-{number}", {}, "")) for number in range(40))


class Workload:
    def __init__(self, cluster: Cluster, seed: int, bulk_pause_s: float, cleanup: contextlib.ExitStack) -> None:
        """`bulk_pause_s` is the longest pause between a client's bulk writes, and so bounds the number of objects."""
        self.cluster = cluster
        self.seed = seed
        self.bulk_pause_s = bulk_pause_s
        self.shared = Shared()
        self.is_ending = threading.Event()
        self.threads = cleanup.enter_context(concurrent.futures.ThreadPoolExecutor(THREADS_MAX))
        cleanup.callback(self.is_ending.set)

        self.watches = Watches(cluster, self.shared.record, create_collections(cluster), self.threads)
        cleanup.callback(self.watches.is_closed.set)
        self.watches.start(seed)

        self.clients: list[concurrent.futures.Future[None]] = []
        for server in cluster.members:
            self.add_clients(server)

    def client(self, server: Server, name: str) -> Client:
        return Client(self.shared, server.name, self.cluster.connect(server), random.Random(f"{self.seed} {server.name} {name}"))

    def add_clients(self, server: Server) -> None:
        """Readers have their own connections, so that they go on asking a server whose writes hang."""
        self.clients.append(self.threads.submit(self.run_client, server, "writer", [Client.write_shared], PAUSE_S))
        self.clients.append(self.threads.submit(self.run_client, server, "bulk writer", [Client.write_bulk], self.bulk_pause_s))
        for number in range(3):
            self.clients.append(self.threads.submit(self.run_client, server, f"reader {number}", READS, PAUSE_S))

    def run_client(self, server: Server, name: str, actions: Sequence[Action], pause_s: float) -> None:
        client = self.client(server, name)
        with contextlib.closing(client.connection):
            while server in self.cluster.members and not self.is_ending.is_set():
                request = client.choices.choice(actions)(client)
                time.sleep(client.choices.uniform(0, pause_s) if request.is_answered else FAILURE_PAUSE_S)

    def wait_for_write(self, servers: list[Server], seconds: float = FAILOVER_LIMIT_S) -> None:
        """Until one of the servers acknowledges a write that began after this call."""
        since = time.monotonic()
        names = [server.name for server in servers]
        until(f"a write on {' or '.join(names)}", lambda: any(self.shared.last_write.get(name, 0) > since for name in names), seconds)

    def wait_for_recovery(self) -> None:
        self.cluster.check_running()
        for server in self.cluster.members:
            self.wait_for_write([server], RECOVERY_LIMIT_S)

    def stop_clients(self) -> None:
        self.is_ending.set()
        for client in self.clients:
            client.result()

    def list_all(self, server: Server, collection: Collection) -> None:
        client = self.client(server, "last reader")
        with contextlib.closing(client.connection):
            until(f"a list of {collection.path()} on {server.name}", lambda: client.list_all(collection).has_succeeded, RECOVERY_LIMIT_S)

    def complete_record(self) -> Record:
        """Adds each server's last state and its events. The clients must have stopped."""
        for server in self.cluster.members:
            for collection in COLLECTIONS.values():
                self.list_all(server, collection)
        self.watches.finish()
        return self.shared.record
