"""Kills the leader of a control plane under a light load, and measures the time without writes and without decisions.

A client writes a ConfigMap and creates a ReplicaSet at short intervals, through a server that survives. A decision is the bind of such a ReplicaSet's pod.
"""

import contextlib
import json
import os
import signal
import subprocess
import time
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from lab import clusters, processes

LOAD_S = 45
KILL_AFTER_S = 5
# A standby needs this long to start and to ask for its lease.
STANDBY_START_S = 5


class MeasurementError(Exception):
    """The load failed, or the control plane did not come back."""


@dataclass
class Leader:
    pids: list[int]
    # The flags that lead kubebench to an API server that survives.
    survivor_flags: list[str]


def command_of(pid: int) -> list[str]:
    return Path(f"/proc/{pid}/cmdline").read_text().rstrip("\0").split("\0")


def flag_of(pid: int, name: str) -> str:
    words = [part for word in command_of(pid) for part in word.split("=", 1)]
    return words[words.index(name) + 1]


def is_etcd_leader(pid: int) -> bool:
    with urllib.request.urlopen(f"{flag_of(pid, '--listen-client-urls')}/metrics") as metrics:
        return b"\netcd_server_is_leader 1\n" in metrics.read()


def kubernetes_leader(folder: Path, pids: list[int], cleanup: contextlib.ExitStack) -> Leader:
    """The leader of etcd, the active controller manager and the active scheduler. The last two get a standby each."""
    leading = []
    for pid in pids:
        command = command_of(pid)
        program = Path(command[0]).name
        if program in ("kube-controller-manager", "kube-scheduler"):
            cleanup.enter_context(processes.running(folder / f"standby-{program}.log", *command, "--secure-port=0"))
            leading.append(pid)
        elif program == "etcd" and is_etcd_leader(pid):
            leading.append(pid)

    time.sleep(STANDBY_START_S)
    return Leader(leading, survivor_flags=[])


def reckon_leader(folder: Path, pids: list[int]) -> Leader:
    tls = clusters.client_tls(folder / "admin.kubeconfig")
    urls = {pid: f"https://{flag_of(pid, '--listen')}" for pid in pids}
    leading = []
    for pid, url in urls.items():
        with urllib.request.urlopen(f"{url}/reckon/v1/status", context=tls) as status:
            if json.load(status)["role"] == "leader":
                leading.append(pid)

    survivor = next(url for pid, url in urls.items() if pid not in leading)
    return Leader(leading, survivor_flags=[f"-server={survivor}"])


def measure(folder: Path, pids: list[int]) -> dict[str, float]:
    """`folder` and `pids` are those of a control plane of either sort, which has nodes."""
    with contextlib.ExitStack() as cleanup:
        is_kubernetes = (folder / "etcd-data").exists()
        leader = kubernetes_leader(folder, pids, cleanup) if is_kubernetes else reckon_leader(folder, pids)

        command = ["kubebench", "failover", f"-kubeconfig={folder}/admin.kubeconfig", "-ns=failover", f"-seconds={LOAD_S}", *leader.survivor_flags]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as load:
            time.sleep(KILL_AFTER_S)
            for pid in leader.pids:
                os.kill(pid, signal.SIGKILL)
            result = json.loads(load.communicate()[0])

    for what in ("write", "bind"):
        if result.get(f"{what}_unrecovered") or not result[f"{what}_events"]:
            raise MeasurementError(f"no {what} followed the leader's loss: {result}")
    return {
        "leader's loss, s without writes": result["write_longest_gap_ms"] / 1000,
        "leader's loss, s without decisions": result["bind_longest_gap_ms"] / 1000,
    }
