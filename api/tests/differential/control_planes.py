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
from lab import clusters, processes

KUBERNETES = Path(__file__).resolve().parents[3] / "simulations/benchmarks/peers/cluster.sh"
# Off in Kubernetes 1.34, and on in the version that Reckon follows.
GATES = """DeploymentReplicaSetTerminatingReplicas StrictIPCIDRValidation RelaxedServiceNameValidation ImageVolume ContainerRestartRules
    EnvFiles HostnameOverride HPAConfigurableTolerance HPAScaleToZero MaxUnavailableStatefulSet"""
# The same for gates that only the API server needs here.
API_GATES = "ClusterTrustBundle ClusterTrustBundleProjection PodCertificateRequest MutableCSINodeAllocatableCount"
RECKON_FLAGS = "--servers=3 --agents=0 --node-grace=24h --cluster-cidr=none --no-load-balancer --no-default-storage-class"
SCHEDULER_CONFIGURATIONS = "/apis/kubescheduler.config.k8s.io/v1/kubeschedulerconfigurations"
LEADER_TERM_S = 20


def scheduler_configuration(*disabled: str) -> Json:
    """Both sides run without the one score whose formula changed after 1.34."""
    plugins = [{"name": name} for name in ("NodeResourcesBalancedAllocation", *disabled)]
    profile = {"schedulerName": "default-scheduler", "plugins": {"multiPoint": {"disabled": plugins}}}
    return {"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration", "profiles": [profile]}


def enabled(gates: str) -> str:
    return ",".join(f"{gate}=true" for gate in gates.split())


@contextlib.contextmanager
def kubernetes(folder: Path) -> Iterator[Cluster]:
    folder.mkdir()
    gates = f"--feature-gates={enabled(GATES)}"
    connection = {"kubeconfig": str(folder / "scheduler.kubeconfig"), "qps": 5000, "burst": 10000}
    own = {"clientConnection": connection, "leaderElection": {"leaderElect": False}}
    (folder / "scheduler.json").write_text(json.dumps(scheduler_configuration() | own))
    environment = os.environ | {
        "RUN": str(folder),
        "GOGC": "400",
        "ETCD_UNSAFE_NO_FSYNC": "true",
        "NODE_GRACE": "24h",
        "APISERVER_FLAGS": f"{gates},{enabled(API_GATES)} --runtime-config=api/all=true --enable-priority-and-fairness=false",
        "KCM_FLAGS": f"{gates} --leader-elect=false --node-startup-grace-period=24h --pvclaimbinder-sync-period=5s --flex-volume-plugin-dir={folder}",
        # At this level the scheduler logs each node's score, which tells a tie from a wrong choice.
        "SCHEDULER_FLAGS": f"{gates} --config={folder}/scheduler.json --vmodule=schedule_one=10",
    }
    try:
        subprocess.run([KUBERNETES, "up"], env=environment, check=True)
        yield Cluster(folder)
    finally:
        subprocess.run([KUBERNETES, "down"], env=environment, check=False)


@contextlib.contextmanager
def reckon(program: str, folder: Path) -> Iterator[Cluster]:
    with clusters.up(program, folder, processes.FREE_PORT, *RECKON_FLAGS.split()):
        side = Cluster(folder)
        side.require("POST", SCHEDULER_CONFIGURATIONS, scheduler_configuration() | {"metadata": {"name": "default"}})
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
