# shellcheck shell=bash
# Sourced by the scripts that stage a mistake of the user "ops" on two simulated nodes, and undo it. They need a throw-away cluster.
set -euo pipefail
background=()
trap '[ ${#background[@]} = 0 ] || kill "${background[@]}" 2>/dev/null || true' EXIT

wrong() { echo "WRONG: $*" && exit 1; }
ops() { kubectl --as ops --as-group system:masters "$@"; }
as_account() { kubectl --as "system:serviceaccount:default:$1" --as-group system:masters "${@:2}"; }
field() { kubectl get "$1" --ignore-not-found -o "jsonpath=$2"; }

# Repeats a command in the background, as a controller would.
repeat() {
    while sleep 1; do "$@" || true; done >/dev/null 2>&1 &
    background+=($!)
}

await() { # OUTPUT COMMAND…
    local seen
    for _ in {1..240}; do
        seen=$("${@:2}" 2>&1) || true
        [ "$seen" != "$1" ] || return 0
        sleep 0.5
    done
    wrong "waited for '$1' from ${*:2}, and saw '$seen'"
}

# The images of the ready pods that are not being deleted.
serving() {
    kubectl get pods -o json | jq -r '[.items[] | select(.metadata.deletionTimestamp == null)
        | select(any(.status.conditions[]?; .type == "Ready" and .status == "True")) | .spec.containers[0].image] | sort | join(" ")'
}
count_serving() { serving | wc -w; }
count_pods() { kubectl get pods -o name "$@" | wc -l; }

deployment() { # NAME REPLICAS IMAGE [JQ]
    jq -n --arg name "$1" --argjson replicas "$2" --arg image "$3" '{app: $name} as $labels
        | {terminationGracePeriodSeconds: 1, containers: [{name: "main", $image}]} as $pod
        | {apiVersion: "apps/v1", kind: "Deployment", metadata: {$name},
           spec: {$replicas, selector: {matchLabels: $labels}, template: {metadata: {$labels}, spec: $pod}}} | '"${4:-.}"
}

# JQ for `deployment`: each pod requests this percentage of a node's processors.
cpu() {
    local cores
    cores=$(field node/simulated-1 '{.status.allocatable.cpu}')
    echo ".spec.template.spec.containers[0].resources.requests.cpu = \"$((cores * 10 * $1))m\""
}

# A node autoscaler, for which the cordoned node stands for one that it can add.
add_node_if_needed() { [ "$(count_pods --field-selector spec.nodeName=)" = 0 ] || as_account scaler uncordon simulated-2; }

# Leaves in $moment the revision of the next change.
mark() { moment=$(($(kubectl get --raw /reckon/v1/revision | jq .revision) + 1)); }

# Runs reckon, expects an exit code, and leaves the output in $said.
run() {
    local code=0
    said=$(reckon "${@:2}" 2>&1 </dev/null) || code=$?
    printf '$ reckon %s\n%s\n' "${*:2}" "$said"
    [ "$code" = "$1" ] || wrong "the exit code is $code, and not $1"
}
undo() { run "$1" undo --user ops --since "$moment" "${@:2}"; }
says() { grep -qE -- "$1" <<<"$said" || wrong "the output lacks '$1'"; }
never_says() { ! grep -qE -- "$1" <<<"$said" || wrong "the output has '$1'"; }

# The rest of the last line that has this text.
printed() { sed -n "s/^.*$1//p" <<<"$said" | tail -1; }

kubectl wait --for=create serviceaccount/default node/simulated-1 node/simulated-2 --timeout=60s
