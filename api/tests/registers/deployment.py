"""A Deployment that is scaled as each fault begins, which shows that the controllers finish their work across the fault."""

import functools

from lab.failure import Failure
from lab.https import MERGE_PATCH
from lab.waiting import until

from .cluster import RECOVERY_LIMIT_S, Cluster
from .server import Server

DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
PODS = "/api/v1/namespaces/default/pods"
REPLICAS_MAX = 5


class Deployment:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.replicas = 1
        labels = {"app": "web"}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "example.com/web"}]}}
        cluster.create(DEPLOYMENTS, {"metadata": {"name": "web"}, "spec": {"selector": {"matchLabels": labels}, "template": template}})

    def scale(self) -> None:
        self.replicas = self.replicas % REPLICAS_MAX + 1
        patch = {"spec": {"replicas": self.replicas}}

        def is_scaled() -> bool:
            return self.cluster.request(self.cluster.leader(), "PATCH", f"{DEPLOYMENTS}/web", patch, MERGE_PATCH).code == 200

        until("the Deployment to be scaled", is_scaled, RECOVERY_LIMIT_S)

    def wait_for_pods(self) -> None:
        """Until every server is ready and lists as many pods as the Deployment asks for."""

        def has_pods(server: Server) -> bool:
            count = len(self.cluster.get(server, PODS)["items"])
            if count != self.replicas:
                raise Failure(f"it lists {count} pods, not {self.replicas}")
            return self.cluster.is_ready(server)

        for server in self.cluster.members:
            until(f"{server.name} to be ready with the Deployment's pods", functools.partial(has_pods, server), RECOVERY_LIMIT_S)
