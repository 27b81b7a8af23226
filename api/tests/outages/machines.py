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

import launcher

OUTSIDE = "10.0.0.100"
NODE_GRACE_S = 20
PATIENCE_S = 240


class Failure(Exception):
    """A command failed, or a wait ran out."""


def shell(script: str, stdin: str = "", *prefix: str) -> str:
    done = subprocess.run([*prefix, "bash", "-ec", script], input=stdin, text=True, capture_output=True, timeout=2 * PATIENCE_S, check=False)
    if done.returncode:
        raise Failure(f"{script}: {done.stdout}{done.stderr}")
    return done.stdout.strip()


def until(what: str, test: Callable[[], object], seconds: float = PATIENCE_S) -> None:
    deadline = time.monotonic() + seconds
    cause = ""
    while time.monotonic() < deadline:
        try:
            if test():
                return
        except (Failure, OSError) as error:
            cause = f": {error}"
        time.sleep(0.5)
    raise Failure(f"timed out waiting for {what}{cause}")


def child_of(process: subprocess.Popen[bytes]) -> int:
    until("a child process", lambda: shell(f"pgrep -P {process.pid}"))
    return int(shell(f"pgrep -P {process.pid}"))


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
        running = launcher.running(self.folder / f"{self.name}.log", *command.split(), *self.flags, stop_with=signal.SIGKILL)
        self.process = self.cleanup.enter_context(running)

    def wait_until_ready(self) -> None:
        until(self.name, lambda: shell(f"curl -fsSk --noproxy '*' --max-time 3 https://{self.ip}:6443/readyz"))

    def stop(self, number: int = signal.SIGKILL) -> None:
        self.process.send_signal(number)
        self.process.wait(launcher.STOP_LIMIT_S)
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
        return self.cleanup.enter_context(launcher.running(self.folder / f"{self.name}.log", *command, stop_with=signal.SIGKILL))

    def shell(self, script: str) -> str:
        return shell(script, "", *self.enter)

    def boot(self) -> None:
        self.machine = self.spawn("unshare", "--net", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child", "bash", "-c", "sleep infinity & wait")
        self.init = child_of(self.machine)
        self.enter = f"nsenter --target {self.init} --net --mount --uts --pid".split()
        shell(f"ip link add {self.name} type veth peer name eth0 address {self.mac} netns {self.init}; ip link set {self.name} master lan up")
        self.shell(f"""mount -t tmpfs tmpfs /run
            for path in /var/log/pods /var/log/containers /var/lib/kubelet /var/lib/cni /etc/cni/net.d; do
                mkdir -p $path {self.data}-disk$path; mount --bind {self.data}-disk$path $path
            done
            echo {uuid.uuid4()} >/run/boot; mount --bind /run/boot /proc/sys/kernel/random/boot_id; mount --make-rshared /
            ip link set lo up; ip address add {self.ip}/24 dev eth0; ip link set eth0 up; ip route add default via {OUTSIDE}""")
        self.start_agent()

    def start_agent(self) -> None:
        if self.before_connecting:
            self.before_connecting()
        servers = ",".join(f"https://10.0.0.{number}:6443" for number in (1, 2, 3))
        command = f"""{self.folder}/reckon agent --name={self.name} --server={servers} --token-file={self.folder}/agent-token
            --data-dir={self.data} --images={self.folder}/images --resolv-conf={self.folder}/resolv.conf"""
        self.agent = self.spawn(*self.enter, *command.split(), *self.flags)

    def stop_agent(self, number: int = signal.SIGTERM) -> None:
        os.kill(child_of(self.agent), number)
        self.agent.wait(launcher.STOP_LIMIT_S)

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
            os.kill(self.init, signal.SIGKILL)
            self.machine.wait()
        roots = [root for each in ids for depth in ("", "*/") for root in glob.glob(f"/sys/fs/cgroup/{depth}reckon-{each}")]
        for root in roots:
            for cgroup, _, _ in os.walk(root, topdown=False):
                with contextlib.suppress(OSError):
                    os.rmdir(cgroup)
