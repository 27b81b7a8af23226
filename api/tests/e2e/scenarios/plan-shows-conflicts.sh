#!/bin/bash
# `plan` reports a conflict exactly where `apply` meets one, and `undo --wait` takes a duration as `apply --wait` does.
. "$(dirname "$0")/team.sh"
# with COLOUR COMMAND [FLAG...]
with() { k create configmap paint --from-literal "colour=$1" --dry-run=client -o yaml | reckon "${@:2}" -n "$ns" -f -; }
colour() { k get configmap paint -o 'jsonpath={.data.colour}'; }

succeeds 'Problems: 0' with red plan
succeeds 'Applied as one event' with red apply
succeeds 'Problems: 0' with green plan
succeeds 'Applied as one event' with green apply --atomic

k patch configmap paint --field-manager painter -p '{"data": {"colour": "blue"}}'
exits 1 'conflict with "painter".*data.colour' with red apply
exits 4 'refused.*conflict with .*painter.*data.colour' with red plan
succeeds 'Problems: 0' with blue plan
succeeds 'Problems: 0' with red plan --force-conflicts

applied=$(with red apply --force-conflicts -o json | jq .revision)
exits 2 "unknown time unit 'min'" reckon undo "$applied" --wait 5min
succeeds 'The service is back' reckon undo "$applied" --wait 5m
succeeds '^blue$' colour
