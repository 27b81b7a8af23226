#!/usr/bin/env bash
# A restored custom resource has its status.
# Needs reckon, kubectl, jq and the $KUBECONFIG of a throw-away cluster. Exits 0 when the behaviour is right.
set -euo pipefail
ns=first-use-$RANDOM
kubectl create namespace $ns
trap 'kubectl delete namespace $ns --wait=false' EXIT
revision() { kubectl get --raw "/api/v1/namespaces?limit=1" | jq -r .metadata.resourceVersion; }
kubectl apply -f - <<END
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: disks.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: disks, kind: Disk}
  versions:
  - {name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
END
kubectl wait crd/disks.example.com --for condition=Established
echo '{"apiVersion":"example.com/v1","kind":"Disk","metadata":{"name":"a"}}' | kubectl -n $ns create -f -
kubectl -n $ns patch disk a --subresource status --type merge -p '{"status":{"externalID":"vol-1"}}'
before=$(revision)
kubectl delete crd disks.example.com
reckon restore crd/disks.example.com --at "$before"
kubectl wait crd/disks.example.com --for condition=Established
kubectl -n $ns get disk a -o json | jq -e '.status.externalID == "vol-1"'
