"""A machine with network, mount and PID namespaces of its own, on which the manual's paths and addresses are real."""

import contextlib
import os
import sys
from pathlib import Path

from lab.machines import Namespaces, create_lan, plug_in
from lab.processes import shell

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
        self.namespaces = Namespaces(self.home / "machine.log", cleanup)
        self.run(f"""hostname {name}; ip link set lo up
            mount -t tmpfs tmpfs /run; mkdir -p /run/etc/reckon /run/work
            mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work /etc
            mount --bind {self.disk}/etc/reckon /etc/reckon; mount --bind {self.disk}/var/lib /var/lib; mount --bind {folder}/srv /srv""")

    def connect(self, ip: str) -> None:
        """To the bridge `lan`, which has no router."""
        self.ip = ip
        init = self.namespaces.init
        plug_in(f"host{init}", init, self.namespaces.enter, ip, gateway="10.0.0.254")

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
            output = shell(script, "", *self.namespaces.enter, "env", f"--chdir={self.home}", *settings)
            print(output[:2000], file=log)
        return output

    def power_off(self) -> None:
        self.namespaces.power_off()


def prepare(folder: Path, program: Path, cleanup: contextlib.ExitStack) -> None:
    """Creates what the machines share."""
    (folder / "srv").mkdir()
    (folder / "bin").mkdir()
    (folder / "bin/reckon").symlink_to(program.resolve())
    (folder / "stand-ins.sh").write_text(STAND_INS)
    create_lan()
    cleanup.callback(shell, "ip link delete lan")
