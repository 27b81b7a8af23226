#!/bin/bash
# A controller applies a bad release from git, and heals every drift. --wait must not succeed, and must name that controller.
. "$(dirname "$0")/undo.sh"

apply() { deployment web 2 "$1" | as_account argocd apply --server-side --force-conflicts --field-manager argocd-controller -f -; }

apply web:1
await 'web:1 web:1' serving
mark
apply web:2
await 'web:2 web:2' serving
repeat apply web:2

run 1 undo "$moment" --restart --wait
says 'apps/deployments/default/web not back: .*argocd.* changed it again'
never_says 'The service is back'
never_says 'in the whole cluster'
