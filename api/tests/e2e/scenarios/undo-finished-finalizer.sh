#!/bin/bash
# An operator's finalizer has finished, and may have dropped a database outside the cluster. The undo says so.
. "$(dirname "$0")/undo.sh"

kubectl create -f - <<YAML
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: databases.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Database, plural: databases}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
YAML
kubectl wait --for condition=Established crd/databases.example.com
kubectl create -f - <<<'{apiVersion: example.com/v1, kind: Database, metadata: {name: orders}}'
as_account operator patch database orders --type merge -p '{"metadata": {"finalizers": ["example.com/drop-database"]}}'

mark
ops delete database orders --wait=false
as_account operator patch database orders --type merge -p '{"metadata": {"finalizers": null}}'

undo 0
says 'the clean-up of example.com/drop-database may have run'
