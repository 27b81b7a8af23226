# shellcheck shell=bash
# Sourced by the scripts here. They need an administrator's $KUBECONFIG for a throw-away cluster.
set -eu
ns=guards-$$ work=$(mktemp -d)
trap 'rm -rf "$work"; kubectl delete namespace $ns --wait=false >/dev/null' EXIT
kubectl create namespace $ns >/dev/null
k() { kubectl -n $ns "$@"; }
revision() { kubectl get --raw /reckon/v1/revision | tr -dc 0-9; }
as_team() { KUBECONFIG=$work/team "$@"; }
# The user "team" gets these ClusterRoles in the namespace.
grant() {
    reckon kubeconfig --user team --ttl 1h >"$work/team"
    for role; do k create rolebinding "$role" --clusterrole "$role" --user team >/dev/null; done
}
wrong() { echo "WRONG: $*"; exit 1; }
# succeeds REGEX COMMAND...: the command exits with 0, and its output matches.
succeeds() { exits 0 "$@"; }
# exits CODE REGEX COMMAND...
exits() {
    local said code=0
    said=$("${@:3}" 2>&1) || code=$?
    [[ $code == "$1" && $said =~ $2 ]] || wrong "${*:3}: expected exit code $1 and /$2/, got $code: $said"
}
