#!/usr/bin/env bash
# A restore must not hand a live lock back to an earlier holder. Needs $KUBECONFIG; any cluster will do.
# The two objects have the annotations that Patroni keeps its leader lock in.
set -euo pipefail
ns=e1-$RANDOM
kubectl create namespace "$ns" >/dev/null
trap 'kubectl delete namespace "$ns" --wait=false >/dev/null' EXIT
k() { kubectl -n "$ns" "$@" 2>/dev/null; }
hold() { k annotate --overwrite endpoints/pg configmap/pg-leader "leader=$1" ttl=30 "acquireTime=$(date -uIseconds)" "renewTime=$(date -uIseconds)" >/dev/null; }

k create -f - >/dev/null <<END
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Service, metadata: {name: pg}, spec: {ports: [{port: 5432}]}}
- {apiVersion: v1, kind: Endpoints, metadata: {name: pg}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: pg-leader}}
END
hold pg-0
before=$(k create configmap app --from-literal a=1 -o jsonpath='{.metadata.resourceVersion}')
hold pg-1
k delete configmap app >/dev/null
reckon restore -n "$ns" --at "$before" --yes || true

k get configmap app >/dev/null
holders=$(k get endpoints/pg configmap/pg-leader -o jsonpath='{.items[*].metadata.annotations.leader}')
echo "holders: $holders (right: pg-1 pg-1)"
[ "$holders" = "pg-1 pg-1" ]
