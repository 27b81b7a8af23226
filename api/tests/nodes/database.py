"""A PostgreSQL server whose clients write rows, and the check that it was the only writer and has them all."""

import contextlib
import os
import threading
from pathlib import Path

from lab.failure import require
from lab.waiting import until
from outages import programs
from outages.application import Json, database_pod, service, workload
from outages.machines import Node

from .clients import Clients
from .cluster import SmallCluster, processes
from .manifests import on

NAME = "db"
# PostgreSQL serves the kept connection for all of it, so a successor that does not wait has time to start.
GRACE_S = 20


def pod(node: Node, volume: Json) -> Json:
    return database_pod() | on(node) | {"volumes": [{"name": "data", **volume}], "terminationGracePeriodSeconds": GRACE_S}


def deployment(node: Node, volume: Json) -> Json:
    return workload("Deployment", NAME, pod(node, volume), strategy={"type": "Recreate"})


def stateful_set(node: Node, volume: Json) -> Json:
    return workload("StatefulSet", NAME, pod(node, volume), serviceName=NAME)


def postmasters(node: Node) -> list[str]:
    return processes(node, "postgres -c .*")


def servers_on(node: Node) -> int:
    """The number of containers with a PostgreSQL process."""
    containers = set()
    for process in Path(f"/proc/{node.machine.init}/root/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if (process / "comm").read_text() == "postgres\n":
                containers.add(os.readlink(process / "ns/pid"))
    return len(containers)


class Database:
    def __init__(self, cluster: SmallCluster, manifest: Json, client_node: Node) -> None:
        """Returns once rows are being written. One client keeps its connection, as a pool does."""
        self.cluster = cluster
        self.most_servers = 0
        self.is_over = threading.Event()
        cluster.cleanup.callback(self.is_over.set)
        threading.Thread(target=self.count_servers, daemon=True).start()

        cluster.apply(manifest, service(NAME, {"port": programs.DATABASE_PORT}))
        self.clients = Clients(cluster, client_node, {"database.new": f"row:{NAME}", "database.kept": f"keptrow:{NAME}"})
        cluster.wait_for_pod(NAME)
        until("the table", lambda: self.query("create table if not exists rows (id text primary key)"))
        self.clients.wait_until_served()

    def count_servers(self) -> None:
        while not self.is_over.wait(0.2):
            self.most_servers = max(self.most_servers, sum(servers_on(node) for node in self.cluster.nodes))

    def query(self, sql: str) -> list[str]:
        name = self.cluster.wait_for_pod(NAME)["metadata"]["name"]
        return self.cluster.kubectl(f"exec {name} -- psql -Atc '{sql}'").split()

    def expect_one_server(self) -> None:
        require(self.most_servers == 1, f"{self.most_servers} PostgreSQL servers ran on one volume at once")

    def expect_back_and_whole(self) -> None:
        self.expect_one_server()
        self.clients.wait_until_served()

        acknowledged = {it.detail for it in self.clients.since(0) if it.is_ok}
        lost = acknowledged - set(self.query("select id from rows"))
        require(not lost, f"{len(lost)} of {len(acknowledged)} acknowledged rows are lost")
        self.expect_one_server()
        print(f"The database has all {len(acknowledged)} acknowledged rows.")
