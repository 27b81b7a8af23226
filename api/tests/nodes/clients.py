"""A pod of the outage judge's clients, and its record of their requests."""

import time

from lab.failure import Failure
from lab.waiting import PATIENCE_S, until
from outages.application import python_pod, workload
from outages.machines import Node
from outages.record import Request, describe, failures

from .cluster import SmallCluster
from .manifests import on

CALM_S = 3


class Clients:
    def __init__(self, cluster: SmallCluster, node: Node, targets: dict[str, str]) -> None:
        """`targets` is like `outages.application.CLIENTS`."""
        self.names = set(targets)
        self.log = cluster.folder / "app/requests"

        words = [f"{name}={target}" for name, target in targets.items()]
        cluster.apply(workload("Deployment", "client", python_pod(cluster.folder, "ask", str(self.log), *words) | on(node)))
        cluster.wait_for_pod("client")

    def since(self, begin: float) -> list[Request]:
        requests = []
        # The last line is empty or unfinished.
        for line in self.log.read_text().split("\n")[:-1]:
            at, client, outcome, detail = line.split(" ", 3)
            if float(at) >= begin:
                requests.append(Request(float(at), client, outcome == "ok", detail))
        return requests

    def problems_since(self, begin: float, names: set[str] | None = None) -> list[str]:
        """The failures of these clients, or of all. A client without any request counts as failed."""
        names = names or self.names
        requests = [it for it in self.since(begin) if it.client in names]
        silent = names - {it.client for it in requests}
        return [*describe(failures(requests), begin), *(f"{name} is silent" for name in silent)]

    def wait_until_served(self, seconds: float = PATIENCE_S) -> None:
        """Waits until all requests of some seconds after this call have succeeded."""

        def is_served() -> bool:
            if problems := self.problems_since(time.time() - CALM_S):
                raise Failure("; ".join(problems))
            return True

        time.sleep(CALM_S)
        until("the clients to be served", is_served, seconds)
