#!/bin/bash
# Somebody scales a bad release to 0, and then undoes the release. No pod runs, so --wait must not succeed.
. "$(dirname "$0")/undo.sh"

deployment web 2 web:1 | kubectl apply -f -
kubectl create service clusterip web --tcp 80
await 2 field deployment/web '{.status.readyReplicas}'
mark
ops set image deployment/web main=web:2
await 'web:2 web:2' serving
kubectl scale deployment/web --replicas 0
await 0 count_pods

undo 1 --restart --wait=20s
says 'apps/deployments/default/web not back: it had ready pods before the change, and has none'
never_says 'The service is back'

kubectl scale deployment/web --replicas 2
undo 0 --restart --wait
says 'The service is back'
