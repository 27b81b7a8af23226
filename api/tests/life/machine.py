"""A machine with network, mount and PID namespaces of its own, on which the manual's paths and addresses are real."""

import contextlib
import os
import shlex
import signal
import sys
from pathlib import Path

import launcher
from outages.machines import child_of, shell

SERVICE = f"{sys.executable} {Path(__file__).with_name('service.py')}"
# Servers and agents run as units, and scp reaches the other machines' disks directly.
STAND_INS = f"""
set -o pipefail
systemctl() {{ {SERVICE} systemctl "$@"; }}
reckon() {{ case $1 in server | agent) {SERVICE} reckon "$@" ;; *) command reckon "$@" ;; esac; }}
scp() {{
    local word words=()
    for word; do
        case $word in *:/*) word=$MACHINES/${{word/:/}} ;; *:*) word=$MACHINES/${{word/://home/}} ;; esac
        words+=("$word")
    done
    cp "${{words[@]}}"
}}
"""


class Machine:
    """`folder` has `bin/reckon`, the shared `srv/`, and each machine's disk."""

    def __init__(self, folder: Path, name: str, cleanup: contextlib.ExitStack) -> None:
        self.name = name
        self.folder = folder
        self.disk = folder / name
        self.home = self.disk / "home"
        self.data = self.disk / "var/lib/reckon"
        self.kubeconfig = "/var/lib/reckon/admin.kubeconfig"
        self.ip = ""
        for path in (self.home, self.disk / "var/lib", self.disk / "etc/reckon"):
            path.mkdir(parents=True)
        command = ["unshare", "--net", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child", "bash", "-c", "sleep infinity & wait"]
        self.holder = cleanup.enter_context(launcher.running(self.home / "machine.log", *command, stop_with=signal.SIGKILL))
        self.init = child_of(self.holder)
        self.run(f"""hostname {name}; ip link set lo up
            mount -t tmpfs tmpfs /run; mkdir -p /run/etc/reckon /run/work
            mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work /etc
            mount --bind {self.disk}/etc/reckon /etc/reckon; mount --bind {self.disk}/var/lib /var/lib; mount --bind {folder}/srv /srv""")

    def connect(self, ip: str) -> None:
        """To the bridge `lan`, which has no router."""
        self.ip = ip
        link = f"host{self.init}"
        shell(f"ip link add {link} type veth peer name eth0 netns {self.init}; ip link set {link} master lan up")
        self.run(f"ip address add {ip}/24 dev eth0; ip link set eth0 up; ip route add default via 10.0.0.254")

    def run(self, script: str, **variables: str) -> str:
        """Runs a script in the home directory, and returns its standard output."""
        environment = {
            "HOME": str(self.home),
            "KUBECONFIG": self.kubeconfig,
            "MACHINES": str(self.folder),
            "PATH": f"{self.folder}/bin:{os.environ['PATH']}",
            "BASH_ENV": str(self.folder / "stand-ins.sh"),
        }
        settings = [f"{name}={value}" for name, value in (environment | variables).items()]
        with (self.folder / "commands.log").open("a") as log:
            print(f"{self.name}$ {script.strip()}", file=log, flush=True)
            enter = shlex.split(f"nsenter --target {self.init} --net --mount --uts --pid env --chdir={self.home}")
            output = shell(script, "", *enter, *settings)
            print(output[:2000], file=log)
        return output

    def power_off(self) -> None:
        os.kill(self.init, signal.SIGKILL)
        self.holder.wait()


def prepare(folder: Path, program: Path, cleanup: contextlib.ExitStack) -> None:
    """Creates what the machines share."""
    (folder / "srv").mkdir()
    (folder / "bin").mkdir()
    (folder / "bin/reckon").symlink_to(program.resolve())
    (folder / "stand-ins.sh").write_text(STAND_INS)
    shell("ip link add lan type bridge; ip link set lan up")
    cleanup.callback(shell, "ip link delete lan")
