#!/bin/bash
# A Job's pod has started with a wrong setting. --wait fails while that pod runs, and succeeds if it ends in time.
. "$(dirname "$0")/undo.sh"

kubectl create configmap settings --from-literal DB=production
mark
ops patch configmap settings -p '{"data": {"DB": "staging"}}'
kubectl create job report --image report --dry-run=client -o json | jq '
    .spec.template.metadata.annotations["reckon.dev/simulated-seconds"] = "20"
    | .spec.template.spec.containers[0].envFrom = [{configMapRef: {name: "settings"}}]' | kubectl create -f -
await report serving

undo 1 --wait=2s
says 'pods/default/report-.* still carries the change'
says 'The service is not back'

undo 0 --wait=2s --wait=2m
says 'The service is back'
[ "$(field job/report '{.status.succeeded}')" = 1 ] || wrong "the wait has ended before the Job"
