#!/usr/bin/env bash
# One of two pods goes, and later the other. "0 of 2" dates from the second loss, and afterwards that is the last outage.
# shellcheck source=api/tests/e2e/scenarios/undo.sh
. "$(dirname "$0")/undo.sh"

available() { await "$1" field deployment/web '{.status.availableReplicas}'; }
deployment web 2 web:1 | kubectl create -f -
available 2
read -r one other < <(kubectl get pods -o name | xargs)
kubectl cordon simulated-1 simulated-2
kubectl delete "$one"
available 1
mark
kubectl delete "$other"
available ''

run 0 why deployment/web
since=$(printed 'Symptom: 0 of 2 pods are available, since [^ ]* (revision ' | cut -d')' -f1)
((since >= moment)) || wrong "a pod served until revision $moment, and the symptom is dated $since"
says 'after another symptom at'

kubectl uncordon simulated-1 simulated-2
available 2
kubectl rollout restart deployment/web
kubectl rollout status deployment/web
run 0 why deployment/web
says "Earlier: 0 of 2 pods are available, from [^ ]+ \(revision $since\)"
