#!/bin/bash
# `history`, `why` and `diff` say which namespace they cover, and a search for a user or a credential covers all that the caller may see.
. "$(dirname "$0")/team.sh"
grant edit
start=$(revision)
kubectl create namespace hidden
kubectl -n hidden create rolebinding alice --clusterrole edit --user alice
k create rolebinding alice --clusterrole edit --user alice
reckon kubeconfig --user alice --ttl 1h >"$work/alice"
KUBECONFIG=$work/alice k create configmap prices
KUBECONFIG=$work/alice kubectl -n hidden create configmap salaries
KUBECONFIG=$work/alice k create secret generic login --from-literal user=shop
KUBECONFIG=$work/alice k get secret login -o yaml >/dev/null
kubectl create configmap notes
kubectl create clusterrole reader --verb get --resource pods

# covers TEXT JSON COMMAND...
covers() {
    succeeds "$1" reckon "${@:3}"
    succeeds "^$2\$" jq 'if has("namespace") then .namespace else "absent" end' <(reckon "${@:3}" -o json 2>/dev/null)
}
for command in history why "diff --since=$start" 'diff --since=now'; do
    read -ra words <<<"$command"
    covers 'in namespace default' '"default"' "${words[@]}"
    covers "in namespace $ns" "\"$ns\"" "${words[@]}" -n "$ns"
    covers 'in all namespaces' null "${words[@]}" -A
    covers 'in namespace default' '"default"' "${words[@]}" configmap/notes
    covers 'reader|cluster scope' null "${words[@]}" clusterrole/reader
done
covers 'reader.*at the cluster scope' null history clusterroles --since "$start"
covers 'reader.*at the cluster scope' null diff clusterroles --since "$start"

credential=$(reckon history configmap/prices -n "$ns" -o csv 2>/dev/null | grep -oE 'X509SHA256=[0-9a-f]+')
covers 'prices.*salaries.*in all namespaces' null history --user alice --since 1h
covers 'prices.*salaries.*in all namespaces' null history configmaps --credential "$credential"
covers 'in namespace default' '"default"' history configmap/notes --user admin

found_by_team() { as_team reckon history --user alice "$@" -o json 2>/dev/null | jq -r '[.namespace // "all", .items[].key.name] | join(" ")'; }
succeeds '^all prices login$' found_by_team
succeeds '^hidden$' found_by_team -n hidden

# With rights in one namespace only, the search stays in that of the context, and says what it leaves out.
k create rolebinding auditor --clusterrole reckon:auditor --user team
as_team kubectl config set-context --current --namespace "$ns"
succeeds "login.*in namespace $ns.*lack of rights: any other namespace" as_team reckon history --user alice --verb read
kubectl delete clusterrolebinding reckon:basic-user
succeeds "^$ns prices login\$" found_by_team
