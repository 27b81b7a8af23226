#!/bin/bash
# A team gets the name of a deleted namespace, whose objects, values, author and volume all have a mark. No route, command or flag may
# show the team a mark, or bring back a marked object. An administrator's same requests show that they do reach the marks.
. "$(dirname "$0")/team.sh"
former() { k --as MARKED-user --as-group system:masters "$@"; }

start=$(revision)
former create configmap data --from-literal url=MARKED-setting
former create secret generic data --from-literal password=MARKED-password
former create role data --verb get --resource secrets
former create rolebinding data --role data --user MARKED-reader --user reader
former create -f - <<YAML
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
YAML
former create -f - <<YAML
apiVersion: apps/v1
kind: Deployment
metadata: {name: data, labels: {app: data}}
spec:
  selector: {matchLabels: {app: data}}
  template:
    metadata: {labels: {app: data}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: marked-image}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
YAML
k rollout status deployment/data --timeout 120s
former create secret generic sh.helm.release.v1.data.v1 --from-literal release=MARKED-password
former label secret sh.helm.release.v1.data.v1 owner=helm name=data status=deployed version=1
edit=$(former patch configmap data -p '{"data": {"url": "MARKED-edit"}}' -o 'jsonpath={.metadata.resourceVersion}')
id=$(reckon history -n "$ns" configmap/data -o json | jq -r --argjson edit "$edit" '.items[] | select(.revision == $edit) | .id')
volume=$(k get pvc data -o 'jsonpath={.spec.volumeName}')
marks="marked-|$(printf MARKED-password | base64)|$volume"
old=$(revision)

former delete namespace "$ns"
kubectl create namespace "$ns"
grant admin reckon:restorer reckon:secret-history
own=$(as_team kubectl -n "$ns" create configmap own -o 'jsonpath={.metadata.resourceVersion}')
resources=(configmaps secrets persistentvolumeclaims deployments)

# Every GET route that the server documents, with each of its parameters aimed at the predecessor.
routes() {
    local values resource
    for resource in "${resources[@]}"; do
        values="{resource: \"$resource\", namespace: \"$ns\", name: \"data\", text: \"data\", revision: $edit, affectedBy: $edit,
            at: $old, from: $start, since: $start, after: $start, baseline: $start, to: $old, until: $old,
            showSecrets: true, objects: true, unfold: true, verbose: true, state: true, diagnose: true}"
        kubectl get --raw /reckon/v1/openapi.json | jq -r "$values"' as $values | .paths | to_entries[]
            | select(.value.get and (.key | contains("{") | not))
            | [.value.get.parameters[]?.name | select($values[.]) | "\(.)=\($values[.])"] as $query
            | ($query, ($query | map(select(test("^(at|to|until|revision)=") | not)))) as $asked
            | "kubectl get --raw \(.key)?\($asked | join("&"))"'
    done | sort -u
    echo "kubectl get --raw /reckon/v1/history?namespace=$ns&id=$id"
    echo "kubectl get --raw /reckon/v1/rights?namespace=$ns&user=reader&at=$old"
    echo "kubectl get --raw /reckon/v1/holders?namespace=$ns&role=data&since=$start"
}

reads() {
    local resource maps=/api/v1/namespaces/$ns/configmaps
    for resource in "${resources[@]}"; do
        cat <<END
reckon history -n $ns $resource/data --show-secrets --wide
reckon blame -n $ns $resource/data --at $old --show-secrets
reckon why -n $ns $resource/data --at $old --show-secrets -o json
reckon why -n $ns $resource/data --show-secrets -o json
END
    done
    cat <<END
reckon history -n $ns --access --unfold --show-secrets -o json
reckon history -n $ns --id $id -o json
reckon export -n $ns --show-secrets
reckon export -n $ns --format audit
reckon diff -n $ns --since $old --show-secrets --show-observed
reckon why -n $ns --at $old -o json
reckon why -n $ns configmap/data --revision $edit -o json
reckon images -n $ns --since $start
reckon access -n $ns --role data --since $start
reckon replay -n $ns --since $start --verbose --show-secrets
reckon plan -n $ns --at $old --delete deployment/data -o json
kubectl get --raw /at/$old$maps
kubectl get --raw $maps?resourceVersion=$old&resourceVersionMatch=Exact
kubectl get --raw $maps?resourceVersion=$start&watch=1&timeoutSeconds=1
END
}

remedies() {
    local resource
    for resource in "${resources[@]}"; do
        cat <<END
reckon undo -n $ns $own --revert $resource/data
reckon undo -n $ns $own --keep $resource/data
reckon undo -n $ns $resource/data --since $start --conflicts revert
reckon restore -n $ns $resource/data --at $old
reckon restore -n $ns $resource/data --before $own
reckon restore -n $ns --at $own --revert $resource/data
END
    done
    cat <<END
reckon undo -n $ns $edit --conflicts revert
reckon undo -n $ns --id $id --conflicts revert
reckon undo -n $ns --since $((old + 1)) --verb delete --conflicts revert
reckon undo -n $ns --since $start --field data.url --conflicts revert
reckon undo -n $ns --since $start -l app=data --conflicts revert
reckon undo -n $ns --release data
reckon undo -n $ns --release data --until $old
reckon restore -n $ns --at $old --from-snapshots
reckon restore -n $ns deployments -l app=data --at $old
END
}

# Prints the lines of standard input whose output has a mark. The arguments are a runner, and more flags.
with_mark() {
    local words
    while read -ra words; do
        "$1" "${words[@]}" "${@:2}" >"$work/out" 2>&1 </dev/null || true
        if grep -qiE "$marks" "$work/out"; then
            echo "${words[*]}"
        fi
    done
}

reached=$({ routes && reads; } | with_mark env)
reached+=$(remedies | with_mark env --dry-run -o json)
for way in /reckon/v1/{history,changes,why,diff,blame,holders,rights,replay}'?' /at/ Exact watch= 'reckon '{history,blame,why,export,diff,images,replay} \
    "undo -n $ns $own --revert persistentvolumeclaims" "undo -n $ns $edit" "restore -n $ns --at $old"; do
    grep -qF -- "$way" <<<"$reached" || wrong "an administrator gets no mark through $way, only through: $reached"
done

leaks=$({ routes && reads; } | with_mark as_team)
leaks+=$(remedies | with_mark as_team --dry-run -o json)
leaks+=$(remedies | with_mark as_team --yes --show-secrets --keep configmap/own)
[ -z "$leaks" ] || wrong "the team gets a mark through: $leaks"

! k get configmaps,secrets,persistentvolumeclaims,deployments,rolebindings -o json | grep -iE "$marks" || wrong "the team has those objects"
[ "$(kubectl get pv "$volume" -o 'jsonpath={.status.phase}')" = Released ] || wrong "the volume is bound again"
