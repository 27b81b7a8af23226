#!/usr/bin/env python3
"""A mirror of a source without new Events has no gap, although etcd compacts their version: quiet.py RECKON. Run it inside .ci/isolated."""

import sys
import time

from peer import start

# The mirror opens each watch again after 240 s.
with start(sys.argv[1], [{"level": "None"}], "--etcd-compaction-interval=40s") as peer:
    peer.start_mirror("admin.kubeconfig")
    time.sleep(270)
    assert len(peer.gaps()) == 1, peer.gaps()
    assert "gap" not in peer.mirror.run("reckon history -A | grep -v Found")
