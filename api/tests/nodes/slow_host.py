"""An outside host whose answers are delayed. Two TUN devices carry its packets, because not every kernel has netem."""

import fcntl
import os
import struct
import sys
import threading

from lab import processes
from lab.processes import shell
from lab.waiting import until
from outages import programs

from .cluster import SmallCluster

ADDRESS = "10.7.0.2"
TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000
MAX_PACKET = 2000


def create_tun(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
    return device


class SlowHost:
    """Runs the judge's web program in a network namespace behind the nodes' router."""

    def __init__(self, cluster: SmallCluster) -> None:
        self.round_trip_s = 0.0
        self.router_end = create_tun("router-end")
        self.host_end = create_tun("host-end")
        shell(f"""ip address add 10.7.0.1/24 dev router-end; ip link set router-end up; echo 1 >/proc/sys/net/ipv4/ip_forward
            ip netns add slow; ip link set host-end netns slow; ip -n slow link set host-end up
            ip -n slow address add {ADDRESS}/24 dev host-end; ip -n slow route add default dev host-end""")
        for carry in (self.carry_requests, self.carry_answers):
            threading.Thread(target=carry, daemon=True).start()

        web = ["ip", "netns", "exec", "slow", sys.executable, programs.__file__, "web"]
        cluster.cleanup.enter_context(processes.running(cluster.folder / "slow-host.log", *web))
        until("the slow host", lambda: programs.Client("new", ADDRESS).get())

    def carry_requests(self) -> None:
        while True:
            os.write(self.host_end, os.read(self.router_end, MAX_PACKET))

    def carry_answers(self) -> None:
        while True:
            packet = os.read(self.host_end, MAX_PACKET)
            threading.Timer(self.round_trip_s, os.write, (self.router_end, packet)).start()
