#!/bin/bash
# In a folder where `reckon up` has run, commands act as kubectl's user, in kubectl's namespace. A restore has no default scope.
. "$(dirname "$0")/team.sh"
admin=$KUBECONFIG
as_admin() { KUBECONFIG=$admin "$@"; }
grant edit reckon:restorer
moment=$(revision)
kubectl create configmap bystander
reckon backup create --backup "file://$work/backup"

cd "$work"
ln -s "$(dirname "$admin")" reckon-data
export HOME=$work
unset KUBECONFIG
# Without a file of kubectl, Reckon's own is used.
succeeds 'bystander' reckon history configmaps

mkdir .kube
cp team .kube/config
kubectl config set-context --current --namespace "$ns"
succeeds '^configmap/settings created' reckon apply -f - <<<'{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}}'
succeeds 'team by reckon' as_admin reckon history configmap/settings -n "$ns"

for scope in '' --dry-run --selector=a; do
    exits 1 'an object .* with -n, or .* with -A' as_admin reckon restore --at "$moment" ${scope:+"$scope"}
done
exits 1 'an object .* with -n, or .* with -A' reckon restore --at "$moment"
exits 1 "reckon restore --backup.*reckon recover --backup file://$work/backup" reckon restore --backup "file://$work/backup"
succeeds bystander as_admin kubectl get configmap bystander

# Each stated scope works.
succeeds 'default/bystander would be deleted' as_admin reckon restore -A --at "$moment" --dry-run
succeeds "$ns/settings would be deleted" as_admin reckon restore -n "$ns" --at "$moment" --dry-run
succeeds "$ns/settings deleted" reckon restore configmap/settings --at "$moment"

# The keys beside Reckon's own kubeconfig are still found.
cp "$admin" .kube/config
echo 'a long passphrase' >passphrase
succeeds 'CA' reckon backup create --backup "file://$work/backup" --include-ca --passphrase-file passphrase
succeeds 'Would restore' reckon recover --backup "file://$work/backup" --dry-run

exits 1 'no continuous archive.*--backup URL' reckon backup list
export KUBECONFIG=$admin
