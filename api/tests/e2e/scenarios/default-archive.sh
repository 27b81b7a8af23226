#!/bin/bash
# Without --backup, `backup list` and `backup verify` read the cluster's archive. The commands that write have no such default.
. "$(dirname "$0")/team.sh"
url=$(kubectl get --raw /reckon/v1/status | jq -r .archive.url)
for _ in {1..150}; do
    ! reckon backup list --backup "$url" | grep -q '^CLUSTER' || break
    sleep 0.2
done

succeeds "archive at $url.*CLUSTER" reckon backup list
succeeds "archive at $url.*Verified" reckon backup verify
succeeds 'Verified' reckon backup verify --live --max-age 1h
exits 1 'failed to read the recovery key from missing.key' reckon backup verify --recovery-key-file missing.key
exits 2 '--backup' reckon backup expire --retention 1y
exits 2 '--backup' reckon backup create

# A named backup needs no cluster.
succeeds '^CLUSTER' reckon backup list --backup "$url" --kubeconfig "$work/none"
succeeds '^Verified' reckon backup verify --backup "$url" --kubeconfig "$work/none"
exits 1 'name a backup with --backup URL' reckon backup verify --kubeconfig "$work/none"
