#!/bin/bash
# The row of an upgrade has the argument that undoes it, and that argument keeps its meaning after later operations.
. "$(dirname "$0")/helm.sh"

argument_of() {
    run 0 history
    read -ra argument < <(grep -F "$1" <<<"$said" | grep -oE -- '--id [0-9a-f-]+') || wrong "no id in the row of $1"
    [ "$(grep -cF "$1" <<<"$said")" = 1 ] || wrong "$1 has several rows"
}

deploy app application app:1 url linux
deploy app application app:2 url linux
await app:2 serving
argument_of 'Helm upgrade app v2'
never_says 'sh\.helm\.release'
first=("${argument[@]}")

run 0 undo "$(reckon history secret/app -o json | jq '[.items[].revision] | max')" --dry-run
says "only a part of Helm upgrade app v2, .*; to undo all of it: reckon undo ${first[*]}"

selected() { reckon undo "${first[@]}" --dry-run -o json | jq -c .undone; }
before=$(selected)
run 0 undo "${first[@]}" --yes
await 'app:1 {"url":"x"} app:1 1' application_state

# Helm gives the next upgrade the same number.
deploy app application app:1 address linux
[ "$(selected)" = "$before" ] || wrong "the id selected $before, and now selects $(selected)"
