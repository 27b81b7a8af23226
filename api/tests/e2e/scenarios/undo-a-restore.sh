#!/usr/bin/env bash
# Restoring with --before and the revision that a restore reports undoes all of that restore.
# Needs reckon, kubectl, jq and the $KUBECONFIG of a throw-away cluster. Exits 0 when the behaviour is right.
set -euo pipefail
ns=first-use-$RANDOM
kubectl create namespace $ns
trap 'kubectl delete namespace $ns --wait=false' EXIT
revision() { kubectl get --raw "/api/v1/namespaces?limit=1" | jq -r .metadata.resourceVersion; }
before=$(revision)
for name in a b c; do kubectl -n $ns create configmap $name; done
written=$(reckon restore -n $ns --at "$before" --yes -o json | jq '.revisions[0]')
reckon restore -n $ns --before "$written" --yes
kubectl -n $ns get configmap a b c
