#!/bin/bash
# An edit gives a ConfigMap an owner that does not exist, and the garbage collector deletes it. The undo of the edit brings it back.
. "$(dirname "$0")/undo.sh"

kubectl create configmap web --from-literal a=1
mark
ops patch configmap web -p '{"metadata": {"ownerReferences": [{"apiVersion": "v1", "kind": "Secret", "name": "absent",
    "uid": "11111111-1111-4111-8111-111111111111"}]}}'
await '' field configmap/web '{.data.a}'

run 0 undo "$moment"
says '^Undone'
never_says 'in the whole cluster'
[ "$(field configmap/web '{.data.a}{.metadata.ownerReferences}')" = 1 ] || wrong "$(kubectl get configmap web -o yaml)"
