"""The processes of the judge's cluster: three servers, and two nodes with network, mount and PID namespaces of their own."""

import contextlib
import glob
import os
import re
import shutil
import signal
import subprocess
import time
import uuid
from collections.abc import Callable
from pathlib import Path

from lab import processes
from lab.machines import Namespaces, plug_in
from lab.processes import child_of, shell
from lab.waiting import until

OUTSIDE = "10.0.0.100"
NODE_GRACE_S = 20


class Server:
    def __init__(self, folder: Path, number: int) -> None:
        self.name = f"server-{number}"
        self.ip = f"10.0.0.{number}"
        self.folder = folder
        self.data = folder / self.name
        self.flags: tuple[str, ...] = ()
        self.cleanup = contextlib.ExitStack()

    def start(self, *flags: str) -> None:
        """Without flags, it gets those of its last start."""
        self.flags = flags or self.flags
        command = f"""{self.folder}/reckon server --name={self.name} --listen={self.ip}:6443 --advertise={self.ip}:6443
            --data-dir={self.data} --archive=file://{self.folder}/archive --node-grace={NODE_GRACE_S}s"""
        running = processes.running(self.folder / f"{self.name}.log", *command.split(), *self.flags, stop_with=signal.SIGKILL)
        self.process = self.cleanup.enter_context(running)

    def wait_until_ready(self) -> None:
        until(self.name, lambda: shell(f"curl -fsSk --noproxy '*' --max-time 3 https://{self.ip}:6443/readyz"))

    def stop(self, number: int = signal.SIGKILL) -> None:
        self.process.send_signal(number)
        self.process.wait(processes.STOP_LIMIT_S)
        self.cleanup.close()

    def erase(self) -> None:
        self.stop()
        shutil.rmtree(self.data)


class Node:
    def __init__(self, folder: Path, number: int) -> None:
        self.name = f"node-{number}"
        self.ip = f"10.0.0.1{number}"
        self.mac = f"02:00:00:00:00:0{number}"
        self.folder = folder
        self.data = folder / self.name
        self.flags: tuple[str, ...] = ()
        # Called before the agent starts, and before it meets a recovered cluster.
        self.before_connecting: Callable[[], object] | None = None
        self.cleanup = contextlib.ExitStack()

    def spawn(self, *command: str) -> subprocess.Popen[bytes]:
        return self.cleanup.enter_context(processes.running(self.folder / f"{self.name}.log", *command, stop_with=signal.SIGKILL))

    def shell(self, script: str) -> str:
        return shell(script, "", *self.machine.enter)

    def boot(self) -> None:
        self.machine = Namespaces(self.folder / f"{self.name}.log", self.cleanup)
        plug_in(self.name, self.machine.init, self.machine.enter, self.ip, gateway=OUTSIDE, mac=self.mac)
        self.shell(f"""mount -t tmpfs tmpfs /run
            for path in /var/log/pods /var/log/containers /var/lib/kubelet /var/lib/cni /etc/cni/net.d; do
                mkdir -p $path {self.data}-disk$path; mount --bind {self.data}-disk$path $path
            done
            echo {uuid.uuid4()} >/run/boot; mount --bind /run/boot /proc/sys/kernel/random/boot_id; mount --make-rshared /""")
        self.start_agent()

    def start_agent(self) -> None:
        if self.before_connecting:
            self.before_connecting()
        servers = ",".join(f"https://10.0.0.{number}:6443" for number in (1, 2, 3))
        command = f"""{self.folder}/reckon agent --name={self.name} --server={servers} --token-file={self.folder}/agent-token
            --data-dir={self.data} --images={self.folder}/images --resolv-conf={self.folder}/resolv.conf"""
        self.agent = self.spawn(*self.machine.enter, *command.split(), *self.flags)

    def stop_agent(self, number: int = signal.SIGTERM) -> None:
        os.kill(child_of(self.agent), number)
        self.agent.wait(processes.STOP_LIMIT_S)

    def restart_agent(self, number: int = signal.SIGTERM, pause_s: float = 0) -> None:
        self.stop_agent(number)
        time.sleep(pause_s)
        self.start_agent()

    def containerd(self) -> str:
        """Its pid on the node."""
        return (self.data / "containerd/containerd.pid").read_text().split()[0]

    def power_off(self) -> None:
        with self.cleanup:
            ids = re.findall(r"reckon([0-9a-f]{8})", self.shell("ip -o link show type bridge"))
            shell(f"ip link delete {self.name}")
            self.machine.power_off()
        roots = [root for each in ids for depth in ("", "*/") for root in glob.glob(f"/sys/fs/cgroup/{depth}reckon-{each}")]
        for root in roots:
            for cgroup, _, _ in os.walk(root, topdown=False):
                with contextlib.suppress(OSError):
                    os.rmdir(cgroup)
