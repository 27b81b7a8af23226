"""The shapes that the database `shared` can have: its workload, its volume, its shutdown and its grace period. All keep the data in one directory."""

from dataclasses import dataclass
from pathlib import Path

from lab.waiting import until

from . import application, database_operator
from .application import Json
from .cluster import Cluster
from .machines import Node

RESOURCES = {"stateful_set": "statefulsets.apps", "deployment": "deployments.apps", "operator": database_operator.RESOURCE}
ACCESS_MODES = {"read_write_once": "ReadWriteOnce", "read_write_once_pod": "ReadWriteOncePod"}
SHUTDOWNS_S = {"quick_shutdown": application.SHUTDOWN_S, "slow_shutdown": 25}
LONG_GRACE_S = 7 * 24 * 3600
# The names for each field of a shape, with the default first.
CHOICES = {
    "workload": list(RESOURCES),
    "volume": [*ACCESS_MODES, "host_path"],
    "shutdown": list(SHUTDOWNS_S),
    "grace": ["short_grace", "long_grace"],
}
CLAIM = "data-shared-0"
# PostgreSQL serves kept connections after SIGTERM, until SIGINT. It ignores an old lock file by itself only as process 1.
START_AND_STOP_IN_TIME = """rm -f $PGDATA/postmaster.pid
postgres -c listen_addresses='*' -c unix_socket_directories=/tmp &
trap 'kill -TERM $!; sleep {seconds}; kill -INT $!; wait' TERM
wait $!"""


@dataclass(frozen=True)
class Shape:
    workload: str = "stateful_set"
    volume: str = "read_write_once"
    shutdown: str = "quick_shutdown"
    # A short grace period ends the shutdown. A long one is not used up, because the database ends by itself.
    grace: str = "short_grace"

    @property
    def resource(self) -> str:
        """The workload's name for kubectl."""
        return f"{RESOURCES[self.workload]}/shared"

    @property
    def can_move(self) -> bool:
        """A hostPath volume belongs to one machine, so its pod is bound to that."""
        return self.volume != "host_path"

    @property
    def extra_shutdown_s(self) -> int:
        return SHUTDOWNS_S[self.shutdown] - application.SHUTDOWN_S

    def pod(self, folder: Path, node: Node) -> Json:
        pod = application.database_pod()
        pod["terminationGracePeriodSeconds"] = SHUTDOWNS_S[self.shutdown]
        if self.grace == "long_grace":
            pod["terminationGracePeriodSeconds"] = LONG_GRACE_S
            pod["containers"][0]["command"] = ["sh", "-c", START_AND_STOP_IN_TIME.format(seconds=SHUTDOWNS_S[self.shutdown])]

        if self.can_move:
            pod["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": CLAIM}}]
        else:
            pod["volumes"] = [{"name": "data", "hostPath": {"path": f"{folder}/export"}}]
            pod["nodeSelector"] = {"kubernetes.io/hostname": node.name}
        return pod

    def objects(self, folder: Path, node: Node) -> list[Json]:
        storage = []
        if self.can_move:
            mode = ACCESS_MODES[self.volume]
            claim = {"accessModes": [mode], "storageClassName": "export", "resources": {"requests": {"storage": "1Gi"}}}
            storage = [application.export(folder, mode), application.named("v1", "PersistentVolumeClaim", CLAIM, spec=claim)]

        pod = self.pod(folder, node)
        workloads = {
            "stateful_set": application.workload("StatefulSet", "shared", pod, serviceName="shared"),
            "deployment": application.workload("Deployment", "shared", pod, strategy={"type": "Recreate"}),
            "operator": database_operator.database("shared", pod),
        }
        return [*storage, workloads[self.workload]]


def shared_pods(cluster: Cluster) -> list[Json]:
    return application.items(cluster, "pods -l app=shared")


def shared_pod(cluster: Cluster) -> Json:
    """Waits until the database has exactly one pod, and that has a node."""
    found: list[Json] = []

    def is_scheduled() -> bool:
        found[:] = shared_pods(cluster)
        return len(found) == 1 and "nodeName" in found[0]["spec"]

    until("the database's only pod", is_scheduled)
    return found[0]


def node_of(cluster: Cluster, pod: Json) -> Node:
    return next(node for node in cluster.nodes if node.name == pod["spec"]["nodeName"])


def reshape(cluster: Cluster, old: Shape, new: Shape, node: Node) -> None:
    """Removes the database, and then creates it on this node with the same data."""
    cluster.kubectl(f"delete {old.resource} --ignore-not-found")
    until("the deletion of the database's pod", lambda: all("deletionTimestamp" in pod["metadata"] for pod in shared_pods(cluster)))
    cluster.kubectl("delete pod -l app=shared --grace-period=1 --wait=false")
    until("the end of the database's pod", lambda: not shared_pods(cluster))
    cluster.kubectl(f"delete pvc/{CLAIM} pv/export --ignore-not-found")

    others = " ".join(other.name for other in cluster.nodes if other is not node)
    cluster.kubectl(f"cordon {others}")
    application.apply(cluster, *new.objects(cluster.folder, node))
    shared_pod(cluster)
    cluster.kubectl(f"uncordon {others}")
