#!/bin/bash
# A worker has two of three pods, and its earlier template needs a ServiceAccount that is gone. The undo must not stop those two.
. "$(dirname "$0")/undo.sh"

release() { # VERSION PERCENTAGE
    kubectl create serviceaccount "worker-$1" --dry-run=client -o json
    deployment worker 3 "worker:$1" "$(cpu "$2")"' | .spec.strategy.type = "Recreate" | .spec.template.spec.serviceAccountName = "worker-'"$1"'"'
}

release 1 10 | kubectl apply -f -
await 3 count_serving
mark
release 2 60 | ops apply -f -
await 'worker:2 worker:2' serving
kubectl delete serviceaccount worker-1

undo 1 --restart --wait=90s
says '^Not undone: nothing was written'
says 'ServiceAccount worker-1, which does not exist'
[ "$(serving)" = 'worker:2 worker:2' ] || wrong "these are serving: $(serving)"

cure=$(printed 'To bring back the rest: reckon ')
[[ $cure = *' --wait=90s' ]] || wrong "the cure has dropped --wait"
eval "run 0 $cure"
says 'The service is back'
[ "$(serving)" = 'worker:1 worker:1 worker:1' ] || wrong "these are serving: $(serving)"
