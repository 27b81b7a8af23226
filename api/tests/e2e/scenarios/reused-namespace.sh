#!/bin/bash
# A team that gets a deleted namespace's name must not read its predecessor's history. A namespace that is brought back keeps its own.
. "$(dirname "$0")/team.sh"
maps=/api/v1/namespaces/$ns/configmaps
# reads NAME BEFORE AT: the ways to the past of a ConfigMap that was created between two revisions.
reads() {
    cat <<END
reckon history -n $ns configmap/$1 -o json
reckon export -n $ns
reckon why -n $ns configmap/$1 --revision $3 -o json
reckon blame -n $ns configmap/$1 --at $3
reckon diff -n $ns --since $2 --until $3
kubectl get --raw /at/$3$maps/$1
kubectl get --raw $maps?resourceVersion=$3&resourceVersionMatch=Exact
kubectl get --raw $maps?resourceVersion=$2&watch=1&timeoutSeconds=1
END
}
# expect yes|no RUNNER NAME BEFORE AT
expect() {
    local words seen
    while read -ra words; do
        "$2" "${words[@]}" >"$work/out" 2>&1 </dev/null || true
        seen=$(grep -q "value-of-$3" "$work/out" && echo yes || echo no)
        [ "$seen" = "$1" ] || wrong "$2 ${words[*]}: value shown: $seen: $(cat "$work/out")"
    done < <(reads "${@:3}")
}
# Prints the arguments of `reads`. The creator has the value as its name, for the commands that show no data.
create() {
    local before
    before=$(revision)
    k create configmap "$1" --from-literal "k=value-of-$1" --as "value-of-$1" --as-group system:masters >/dev/null
    echo "$1 $before $(k get configmap "$1" -o 'jsonpath={.metadata.resourceVersion}')"
}

grant admin reckon:restorer
read -ra old < <(create old)
kubectl delete namespace "$ns"
kubectl create namespace "$ns"
grant admin reckon:restorer
read -ra new < <(create new)
expect yes env "${old[@]}"
expect no as_team "${old[@]}"
expect yes as_team "${new[@]}"
! as_team reckon restore -n "$ns" --at "${old[2]}" --yes || wrong "the team restored its predecessor"
! as_team reckon restore -n "$ns" configmap/old --at "${old[2]}" --yes || wrong "the team restored its predecessor's object"
for name in old absent; do
    as_team reckon plan -n "$ns" --at "${old[2]}" --delete "configmaps/$ns/$name" >"$work/out" 2>&1 || true
    grep -q 'may not plan' "$work/out" || wrong "a plan tells whether the predecessor had $name: $(cat "$work/out")"
done
k get configmap new

deletion=$(kubectl delete --raw "/api/v1/namespaces/$ns" | jq -r .metadata.resourceVersion)
kubectl wait --for=delete "namespace/$ns"
reckon undo "$deletion" --yes
expect no as_team "${old[@]}"
expect yes as_team "${new[@]}"

# The first namespace returns, and must not see the one between.
kubectl delete namespace "$ns"
reckon restore -n "$ns" --at "${old[2]}" --yes
expect no as_team "${new[@]}"
as_team kubectl get --raw "/at/${old[2]}$maps/old" | grep value-of-old
