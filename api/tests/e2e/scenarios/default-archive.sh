#!/bin/bash
# Without --backup, `backup list` and `backup verify` read the cluster's archive. The commands that write have no such default.
. "$(dirname "$0")/team.sh"
url=$(kubectl get --raw /reckon/v1/status | jq -r .archive.url)
mv "$(dirname "$KUBECONFIG")/pki/recovery.key" "$work"
for _ in {1..300}; do
    [[ $(reckon status) != *'cluster is recoverable'* ]] || break
    sleep 0.2
done

succeeds "archive at $url.*CLUSTER" reckon backup list
succeeds "archive at $url.*Verified" reckon backup verify
succeeds 'Verified' reckon backup verify --live --max-age 1h
succeeds 'trial recovery with this key succeeded' reckon backup verify --recovery-key-file "$work/recovery.key"
exits 2 '--backup' reckon backup expire --retention 1y
exits 2 '--backup' reckon backup create

# A named backup needs no cluster.
succeeds '^CLUSTER' reckon backup list --backup "$url" --kubeconfig "$work/none"
succeeds '^Verified' reckon backup verify --backup "$url" --kubeconfig "$work/none"
exits 1 'name a backup with --backup URL' reckon backup verify --kubeconfig "$work/none"
