#!/bin/bash
# A pod starts with a wrong value, and another key of its ConfigMap is then edited 210 times. --wait must not succeed while that pod runs.
. "$(dirname "$0")/undo.sh"

kubectl create configmap web --from-literal DB=production
deployment web 1 web:1 | kubectl apply -f -
kubectl set env deployment/web --from configmap/web --keys DB
kubectl rollout status deployment/web --timeout 120s

mark
ops patch configmap web -p '{"data": {"DB": "staging"}}'
kubectl delete pods --all
await web:1 serving
pod=$(field pods '{.items[0].metadata.name}')

seq 210 | jq -c '{apiVersion: "v1", kind: "ConfigMap", metadata: {name: "web"}, data: {count: tostring}}' |
    kubectl apply --server-side --field-manager counter -f - >/dev/null

undo 1 --wait
says "pods/default/$pod still carries the change"
never_says 'The service is back'

eval "run 0 $(printed 'To restart those pods: reckon ')"
says 'The service is back'
await '' field "pod/$pod" '{.metadata.name}'
