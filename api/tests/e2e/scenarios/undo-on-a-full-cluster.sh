#!/bin/bash
# A node autoscaler keeps the cluster tight. A rollback whose surge pod must wait for a node takes nothing away, so nothing is asked.
. "$(dirname "$0")/undo.sh"

as_account scaler cordon simulated-2
deployment web 2 web:1 "$(cpu 40)" | ops apply -f -
await 'web:1 web:1' serving

mark
deployment web 2 web:2 "$(cpu 40)" | ops apply -f -
await 1 count_pods --field-selector spec.nodeName=
add_node_if_needed
await 'web:2 web:2' serving
as_account scaler drain simulated-2
await 'web:2 web:2' serving

repeat add_node_if_needed
undo 0 --restart --wait
says 'The service is back'
[ "$(serving)" = 'web:1 web:1' ] || wrong "these are serving: $(serving)"
