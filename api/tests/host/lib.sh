#!/usr/bin/env bash
# Shared by the scripts beside it. Puts a release into the guests' /share: the directory $PACKAGES, or else packages of the program.
. "$(dirname "${BASH_SOURCE[0]}")/../ecosystem/lib.sh"
export GUEST_RUN=$dir/guest GUEST_MEMORY=${GUEST_MEMORY:-3072} KUBECONFIG=$dir/kubeconfig
patience=${patience:-600} pause=3 share=$GUEST_RUN/share

# These act on the guest $n.
n=1
guest() { "$repository/api/tests/host/guest" "$1" "$n" "${@:2}"; }
on() { guest ssh "$@" </dev/null; }
boot() {
    later "n=$n guest remove"
    later "n=$n on journalctl --no-pager >$dir/journal-$n.log"
    guest boot
}
inside() { kubectl exec "$1" -- sh -c "$2"; }

mkdir -p "$share"
if [ -n "${PACKAGES:-}" ]; then
    cp "$PACKAGES"/* "$share"
else
    strip -o "$dir/reckon" "$reckon"
    DPKG_DEB_COMPRESSOR_LEVEL=0 "$repository/packaging/build" "$dir/reckon" "$share"
    "$repository/packaging/checksums" "$share"
fi
cp "$dir/images/box-1.tar" "$share"
