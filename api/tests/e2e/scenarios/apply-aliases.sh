#!/bin/bash
# A user without a role applies 40 documents that each copy 6 MB by aliases. The request must stop at the 8 MiB of docs/reference/limits.md.
. "$(dirname "$0")/team.sh"
grant
a=$(printf 'x%.0s' $(seq 1000)) b=$(printf '*a,%.0s' $(seq 60)) c=$(printf '*b,%.0s' $(seq 100))
for i in $(seq 40); do
    printf -- '---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: c%s}\ndata:\n  a: &a %s\n  b: &b [%s]\n  c: [%s]\n' "$i" "$a" "$b" "$c"
done >"$work/set.yaml"
as_team reckon apply -n $ns -f "$work/set.yaml" >"$work/out" 2>&1 || true
! grep -q '"c40" is forbidden' "$work/out" || wrong "all 40 documents were expanded before the refusal"
