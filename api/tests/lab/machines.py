"""Machines as sets of namespaces, on the bridge `lan`. They need root, and the network namespace of .ci/isolated."""

import contextlib
import os
import signal
import socket
import sys
from pathlib import Path

from .processes import child_of, running, shell

NAMESPACES = ["--net", "--mount", "--uts", "--pid"]


def require_isolation() -> None:
    """Ends the program unless it runs under .ci/isolated, whose namespace has the link `nowhere`."""
    if "nowhere" not in (name for _, name in socket.if_nameindex()):
        sys.exit("run this under .ci/isolated --root")


def create_lan(*addresses: str) -> None:
    """Creates the bridge, on which this namespace has the addresses."""
    require_isolation()

    # Without an address of its own, a bridge takes that of one of its links, which come and go.
    shell("ip link add lan address 02:00:00:00:01:00 type bridge; ip link set lan up")
    for address in addresses:
        shell(f"ip address add {address}/24 dev lan")


def plug_in(link: str, namespace: int | str, enter: list[str], ip: str, gateway: str = "", mac: str = "") -> None:
    """Gives a network namespace, which is a pid or a name, `eth0` on the bridge. `link` is the other end, and `enter` runs a command inside."""
    hardware = f"address {mac}" if mac else ""
    shell(f"ip link add {link} type veth peer name eth0 {hardware} netns {namespace}; ip link set {link} master lan up")

    shell(f"ip link set lo up; ip address add {ip}/24 dev eth0; ip link set eth0 up", "", *enter)
    if gateway:
        shell(f"ip route add default via {gateway}", "", *enter)


class Namespaces:
    """The network, mounts, host name and processes of one machine, which last until `cleanup` closes."""

    def __init__(self, log: Path, cleanup: contextlib.ExitStack) -> None:
        require_isolation()

        command = ["unshare", *NAMESPACES, "--mount-proc", "--kill-child", "bash", "-c", "sleep infinity & wait"]
        self.holder = cleanup.enter_context(running(log, *command, stop_with=signal.SIGKILL))
        self.init = child_of(self.holder)
        self.enter = ["nsenter", f"--target={self.init}", *NAMESPACES]

    def is_on(self) -> bool:
        return self.holder.poll() is None

    def power_off(self) -> None:
        """Kills all of the machine's processes."""
        os.kill(self.init, signal.SIGKILL)
        self.holder.wait()
