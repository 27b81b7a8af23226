#!/bin/bash
# Somebody deletes the object again while --wait watches. It must not succeed, and must say who did that.
. "$(dirname "$0")/undo.sh"

deployment web 1 web:1 | kubectl apply -f -
await web:1 serving
mark
ops delete deployment web
await 0 count_pods
repeat as_account janitor delete deployment web

undo 1 --wait
says 'apps/deployments/default/web not back: .*janitor.* deleted it again'
never_says 'The service is back'
