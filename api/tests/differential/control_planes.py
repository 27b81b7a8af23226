"""Starts Reckon and a real Kubernetes control plane on loopback, with settings under which they should agree. No container runs."""

import contextlib
import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

from cluster import Cluster, Json

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import clusters, processes, rival

KUBERNETES = Path(__file__).resolve().parents[3] / "simulations/benchmarks/peers/cluster.sh"
# The gates that Reckon has and the packaged Kubernetes turns off, by the minor version that turns them on.
GATES = {
    35: "DeploymentReplicaSetTerminatingReplicas ImageVolume ContainerRestartRules EnvFiles HostnameOverride HPAConfigurableTolerance",
    36: "StrictIPCIDRValidation RelaxedServiceNameValidation",
    37: "HPAScaleToZero MaxUnavailableStatefulSet",
}
# The same for gates that only the API server needs here.
API_GATES = {35: "MutableCSINodeAllocatableCount", 37: "ClusterTrustBundle ClusterTrustBundleProjection PodCertificateRequest"}
# From this minor version on, the kinds of those gates are served by default.
KINDS_SERVED_SINCE = 37
# From this one on, NodeResourcesBalancedAllocation scores as in Reckon.
BALANCED_SCORE_SINCE = 36
RECKON_FLAGS = "--servers=3 --agents=0 --node-grace=24h --cluster-cidr=none --no-load-balancer --no-default-storage-class"
SCHEDULER_CONFIGURATIONS = "/apis/kubescheduler.config.k8s.io/v1/kubeschedulerconfigurations"
LEADER_TERM_S = 20


def scheduler_configuration(peer_minor: int, *disabled: str) -> Json:
    """Beside an older peer, both sides run without the one score whose formula has changed since."""
    changed = ["NodeResourcesBalancedAllocation"] if peer_minor < BALANCED_SCORE_SINCE else []
    plugins = [{"name": name} for name in (*changed, *disabled)]
    profile = {"schedulerName": "default-scheduler", "plugins": {"multiPoint": {"disabled": plugins}}}
    return {"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration", "profiles": [profile]}


def gate_flag(peer_minor: int, *tables: dict[int, str]) -> str:
    """Turns on the gates that this peer has off. It is empty if there are none."""
    gates = [gate for table in tables for since, names in table.items() if peer_minor < since for gate in names.split()]
    return f"--feature-gates={','.join(f'{gate}=true' for gate in gates)}" if gates else ""


@contextlib.contextmanager
def kubernetes(folder: Path) -> Iterator[Cluster]:
    folder.mkdir()
    minor = rival.minor()
    gates = gate_flag(minor, GATES)
    kinds = "--runtime-config=api/all=true" if minor < KINDS_SERVED_SINCE else ""
    connection = {"kubeconfig": str(folder / "scheduler.kubeconfig"), "qps": 5000, "burst": 10000}
    own = {"clientConnection": connection, "leaderElection": {"leaderElect": False}}
    (folder / "scheduler.json").write_text(json.dumps(scheduler_configuration(minor) | own))
    environment = os.environ | {
        "RUN": str(folder),
        "GOGC": "400",
        "ETCD_UNSAFE_NO_FSYNC": "true",
        "NODE_GRACE": "24h",
        "APISERVER_FLAGS": f"{gate_flag(minor, GATES, API_GATES)} {kinds} --enable-priority-and-fairness=false",
        "KCM_FLAGS": f"{gates} --leader-elect=false --node-startup-grace-period=24h --pvclaimbinder-sync-period=5s --flex-volume-plugin-dir={folder}",
        # At this level the scheduler logs each node's score, which tells a tie from a wrong choice.
        "SCHEDULER_FLAGS": f"{gates} --config={folder}/scheduler.json --vmodule=schedule_one=10",
    }
    try:
        subprocess.run([KUBERNETES, "up"], env=environment, check=True)
        yield Cluster(folder, minor)
    finally:
        subprocess.run([KUBERNETES, "down"], env=environment, check=False)


@contextlib.contextmanager
def reckon(program: str, folder: Path, peer_minor: int) -> Iterator[Cluster]:
    with clusters.up(program, folder, processes.FREE_PORT, *RECKON_FLAGS.split()):
        side = Cluster(folder, peer_minor)
        side.require("POST", SCHEDULER_CONFIGURATIONS, scheduler_configuration(peer_minor) | {"metadata": {"name": "default"}})
        yield side


@contextlib.contextmanager
def changing_leaders(program: str, side: Cluster) -> Iterator[list[str]]:
    """Hands Reckon's leadership on and on, so that it changes in the middle of each longer case. Gives the servers that took it."""
    stop = threading.Event()
    leaders: list[str] = []

    def transfer() -> None:
        while not stop.wait(LEADER_TERM_S):
            name = f"server-{(len(leaders) + 1) % 3 + 1}"
            command = [program, "member", "transfer-leader", name, "--kubeconfig", str(side.kubeconfig)]
            if subprocess.run(command, capture_output=True, check=False).returncode == 0:
                leaders.append(name)

    thread = threading.Thread(target=transfer)
    thread.start()
    try:
        yield leaders
    finally:
        stop.set()
        thread.join()
