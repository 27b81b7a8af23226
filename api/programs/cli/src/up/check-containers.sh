#!/bin/sh
# Finds out whether this machine can run containers, and otherwise prints the reason in one line. It changes nothing.
# It is a script because `make up` runs it before there is a program; `reckon up` embeds it.
# Exit codes: 0 it can, 1 it cannot, 2 only root can find out. A probe whose program is not installed is left out.
PATH=$PATH:/usr/sbin:/sbin

fail() {
    echo "$1"
    exit "${2:-1}"
}

# probe WHAT COMMAND…: runs it in namespaces that end with it.
probe() {
    what=$1
    shift
    command -v unshare >/dev/null && command -v "$1" >/dev/null || return 0
    said=$(unshare --mount --net --uts --ipc --pid --fork "$@" 2>&1) || fail "failed to $what: $(echo "$said" | head -n 1)"
}

# Not even sudo gains a capability outside the bounding set.
bounding=0x$(sed -n 's/^CapBnd:[[:space:]]*//p' /proc/self/status)
[ $((bounding >> 21 & 1)) = 1 ] || fail 'CAP_SYS_ADMIN is not available, as in an unprivileged container'
[ $((bounding >> 12 & 1)) = 1 ] || fail 'CAP_NET_ADMIN is not available, as in an unprivileged container'
[ "$(id -u)" = 0 ] || fail 'containers need root' 2
[ -w /sys/fs/cgroup/cgroup.procs ] || [ -w /sys/fs/cgroup/devices/cgroup.procs ] || fail '/sys/fs/cgroup is missing or read-only'
probe 'create namespaces' true
probe 'mount a file system' mount --no-mtab -t proc proc /proc
probe 'create a bridge' ip link add probe type bridge
probe 'create a veth pair' ip link add probe0 type veth peer name probe1
probe 'use nftables' nft add table inet probe
