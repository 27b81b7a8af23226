#!/bin/bash
# Every format prints a Secret's values with --show-secrets, and only then.
# shellcheck source=team.sh
. "$(dirname "$0")/team.sh"
set_password() {
    k apply -f - <<YAML
apiVersion: v1
kind: Secret
metadata: {name: db}
stringData: {password: marker-$1}
YAML
}
set_password old
moment=$(revision)
set_password new
change=$(k get secret db -o 'jsonpath={.metadata.resourceVersion}')
# As typed, and in base64.
values='marker|bWFya2Vy'

check() {
    reckon "$@" -n "$ns" >"$work/masked" 2>&1 || wrong "reckon $*: $(cat "$work/masked")"
    ! grep -E "$values" "$work/masked" || wrong "reckon $* prints the value"
    reckon "$@" -n "$ns" --show-secrets >"$work/shown"
    grep -qE "$values" "$work/shown" || wrong "reckon $* --show-secrets does not print the value"
}
for format in --output=json --output=yaml ''; do
    check history secret/db ${format:+"$format"}
    check diff secret/db --since "$moment" ${format:+"$format"}
    check why secret/db --revision "$change" ${format:+"$format"}
    check undo "$change" --dry-run ${format:+"$format"}
    check restore --at "$moment" --dry-run ${format:+"$format"}
done
check get secret/db --output=json
check get secrets --at "$moment" --output=yaml
