#!/usr/bin/env bash
# A StatefulSet is made again, and its claim with it. All is ready and the data is gone, so `why` must lead to the earlier volume.
# shellcheck source=api/tests/e2e/scenarios/undo.sh
. "$(dirname "$0")/undo.sh"

database() { # NAME REPLICAS RETENTION-POLICY
    deployment "$1" "$2" db:1 '.kind = "StatefulSet" | .spec += {persistentVolumeClaimRetentionPolicy: '"$3"',
        volumeClaimTemplates: [{metadata: {name: "data"}, spec: {accessModes: ["ReadWriteOnce"], resources: {requests: {storage: "10Mi"}}}}]}'
}
volume() { field "pvc/$1" '{.spec.volumeName}'; }
ready() { await "$2" field "statefulset/$1" '{.status.availableReplicas}'; }
delete_database() { ops delete statefulset db && await '' volume data-db-0; }

database db 1 '{whenDeleted: "Delete"}' | kubectl create -f -
kubectl create service clusterip db --tcp 80
deployment web 1 web:1 '.spec.template.spec.containers[0].env = [{name: "DB", value: "db:80"}]' | kubectl create -f -
ready db 1
first=$(volume data-db-0)

delete_database
run 0 apply --wait 2m --quiet-period 3s --undo-on-failure -f <(database db 1 '{whenDeleted: "Delete"}')
never_says 'replaces a claim'
for subject in pvc/data-db-0 deployment/web '-n default' statefulset/db; do
    # shellcheck disable=SC2086
    run 0 why $subject
    says "whose volume $first still exists"
done

# The advice, and the answers that its undo offers, bring the volume back. A claim that was put back replaces nothing.
advice=$(printed 'Try: *reckon ' | sed 's/ --dry-run.*//')
for _ in 1 2 3; do
    # shellcheck disable=SC2086
    said=$(reckon $advice 2>&1 </dev/null) && break
    echo "$said"
    advice=$(printed 'Yes: *reckon ')
    [ -n "$advice" ] || break
done
await "$first" volume data-db-0
ready db 1
run 0 why statefulset/db
never_says 'still exists'

# A team's member is led there too, and can accept the new volume.
delete_database
database db 1 '{}' | kubectl create -f -
ready db 1
for role in edit reckon:restorer; do kubectl create rolebinding "$role" --clusterrole "$role" --user team; done
run 0 why statefulset/db --as team
says "whose volume $first still exists"
says 'Try: +reckon undo [0-9]+ -n default --dry-run'
eval "kubectl --as team $(printed 'Accept: *kubectl ')"
run 0 why -n default
never_says 'still exists'

# A replica that was scaled away with its claim starts empty by design.
database cache 2 '{whenScaled: "Delete"}' | kubectl create -f -
ready cache 2
released=$(volume data-cache-1)
kubectl scale statefulset cache --replicas 1
await '' volume data-cache-1
kubectl scale statefulset cache --replicas 2
ready cache 2
kubectl get "pv/$released"
run 0 why statefulset/cache
never_says 'still exists'
