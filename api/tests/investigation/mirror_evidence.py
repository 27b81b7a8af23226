#!/usr/bin/env python3
"""A mirror, and a backup of it, answer only for the time since it began: mirror_evidence.py RECKON. Run it inside .ci/isolated."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
sys.path.append(str(Path(__file__).resolve().parents[1] / "adoption"))
from audited_server import quiet_moment
from evidence import NOTHING, rows, shows
from lab.waiting import until
from peer import start

BEFORE = "Not seen, because the mirror does not record it: the time before its start"

with start(sys.argv[1], [{"level": "None"}]) as peer:
    for user in ["visitor", "resident"]:
        peer.source.run(f"kubectl create clusterrolebinding {user} --clusterrole cluster-admin --user {user}")
    peer.source.run("kubectl delete clusterrolebinding visitor")
    peer.start_mirror("admin.kubeconfig")
    mirror, began = peer.mirror, quiet_moment()

    shows(mirror, f"reckon history -A clusterrolebindings --verb delete --since {began}", NOTHING)
    shows(mirror, "reckon history -A clusterrolebindings --verb delete --since 3mo", f"Nothing matches.*{BEFORE}")
    for command in ["access --since 3mo", "images --since 3mo", "export --since 3mo >/dev/null", "history -A"]:
        shows(mirror, f"reckon {command}", BEFORE)
    for period in ["--since 3mo", ""]:
        dates = [(it["granted"], it["granted_by"]) for it in rows(mirror, f"reckon access {period}") if it["subject"] == "resident"]
        assert dates == [("before the retained history", "")], dates
    shows(mirror, "reckon access resident", "granted before the retained history")

    peer.source.run("kubectl create configmap settings")
    until("the change arrives", lambda: mirror.get("/api/v1/namespaces/default/configmaps/settings"))
    shows(mirror, f"reckon history configmaps --user ann --since {began}", "^Nothing matches.*changes whose author is unknown")
    shows(mirror, f"reckon history secrets -n default --user ann --since {began}", NOTHING)
    shows(mirror, f"reckon history -A --credential JTI=1 --since {began}", "^Nothing matches.*the credentials of its source")

    mirror.run("reckon backup create --backup file://$PWD/backup")
    shows(mirror, "reckon history -A clusterrolebindings --verb delete --since 3mo --backup file://$PWD/backup", f"Nothing matches.*{BEFORE}")
    shows(mirror, f"reckon history -A clusterrolebindings --verb delete --since {began} --backup file://$PWD/backup", "No changes found")
