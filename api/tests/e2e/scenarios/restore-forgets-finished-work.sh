#!/usr/bin/env bash
# A finished custom resource must not come back looking new. Needs $KUBECONFIG; any cluster will do.
set -euo pipefail
ns=e2-$RANDOM
kubectl create namespace "$ns" >/dev/null
trap 'kubectl delete "namespace/$ns" crd/runs.e2.example.com --wait=false >/dev/null' EXIT
kubectl create -f - >/dev/null <<END
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: runs.e2.example.com}
spec:
  group: e2.example.com
  scope: Namespaced
  names: {kind: Run, plural: runs}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
END
kubectl wait --for condition=Established crd/runs.e2.example.com >/dev/null
run=runs.e2.example.com/deploy
echo '{"apiVersion": "e2.example.com/v1", "kind": "Run", "metadata": {"name": "deploy"}}' | kubectl -n "$ns" create -f - >/dev/null
before=$(kubectl -n "$ns" patch "$run" --subresource status --type merge -o jsonpath='{.metadata.resourceVersion}' \
    -p '{"status": {"conditions": [{"type": "Succeeded", "status": "True"}]}}')
kubectl -n "$ns" delete "$run" >/dev/null
reckon restore -n "$ns" --at "$before" --yes

succeeded=$(kubectl -n "$ns" get "$run" -o jsonpath='{.status.conditions[0].status}')
echo "Succeeded: '$succeeded' (right: 'True')"
[ "$succeeded" = True ]
