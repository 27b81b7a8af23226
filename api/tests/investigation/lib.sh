#!/usr/bin/env bash
# Shared by the scripts beside it: a server and an agent, users with names, and checks of one answer.
. "$(dirname "${BASH_SOURCE[0]}")/../ecosystem/lib.sh"
reckon() { "$reckon" "$@"; }
revision() { kubectl get --raw /reckon/v1/revision | jq .revision; }
as() { kubectl --as "$1" --as-group system:masters "${@:2}"; }

# answers WHAT REGEX COMMAND…: like expect, with one try.
answers() { patience=0 expect "$@"; }

# lacks WHAT REGEX COMMAND…
lacks() {
    local seen
    seen=$("${@:3}")
    [[ ! $seen =~ $2 ]] || { echo "WRONG: $1: saw /$2/ in: ${seen:0:2000}"; exit 1; }
    echo "ok: $1"
}

# Prints a command's exit code after its output.
with_code() { "$@" && echo 'exit 0' || echo "exit $?"; }

# app NAMESPACE [JQ]: a Deployment and a Service named web, with a ConfigMap and a Secret. The filter changes the pod's spec.
app() {
    jq -n --arg namespace "$1" --arg image "$image" '{app: "web"} as $labels | {apiVersion: "v1", kind: "List", items: [
        {kind: "Namespace", metadata: {name: $namespace}},
        {kind: "ConfigMap", data: {mode: "good", other: "1"}},
        {kind: "Secret", stringData: {password: "hunter2"}},
        {kind: "Service", spec: {selector: $labels, ports: [{port: 8080}]}},
        {kind: "Deployment", apiVersion: "apps/v1", spec: {selector: {matchLabels: $labels}, template: {metadata: {$labels}, spec: ({
            terminationGracePeriodSeconds: 1,
            nodeSelector: {"kubernetes.io/hostname": "node"},
            containers: [{name: "main", $image, imagePullPolicy: "Never", env: [
                {name: "MODE", valueFrom: {configMapKeyRef: {name: "web", key: "mode"}}},
                {name: "PASSWORD", valueFrom: {secretKeyRef: {name: "web", key: "password"}}}]}]} | '"${2:-.}"')}}}
        | {apiVersion: "v1", metadata: {name: "web", $namespace}} + .]}' | as founder create -f - >/dev/null
}

# simulate COUNT: starts the simulated nodes spare-1 and so on, as the process `spare`.
simulate() {
    reckon kubeconfig --user spare --group system:simulated-nodes >"$dir/spare.kubeconfig"
    local part
    for part in certificate-authority client-certificate client-key; do
        kubectl --kubeconfig "$dir/spare.kubeconfig" config view --raw --minify -o "jsonpath={..$part-data}" | base64 -d >"$dir/$part"
    done
    launch spare "$reckon" agent --simulated "$1" --name spare --server https://127.0.0.1:6443 \
        --ca "$dir/certificate-authority" --cert "$dir/client-certificate" --key "$dir/client-key"
    later terminate spare KILL
    ready "node/spare-$1"
}
