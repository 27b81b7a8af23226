#!/bin/bash
# One command scales twelve Deployments to 0, and the idle node is removed. One undo starts them, although only half of them fit.
. "$(dirname "$0")/undo.sh"

small=$(cpu 8)
for number in {1..12}; do deployment "app-$number" 2 app:1 "$small"; done | kubectl apply -f -
await 24 count_serving

mark
ops scale deployments --all --replicas 0
await 0 count_pods
as_account scaler cordon simulated-2

undo 0
says '^Undone'
await 12 count_serving
add_node_if_needed
await 24 count_serving
