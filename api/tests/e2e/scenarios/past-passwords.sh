#!/bin/bash
# Passwords are deleted with a ConfigMap, a pod and a Deployment. A user who gets `view` afterwards must not read them, and one with `edit` does.
# shellcheck source=team.sh
. "$(dirname "$0")/team.sh"
k wait --for=create serviceaccount/default
k create configmap app --from-literal DB_PASSWORD=marker-configmap
k run ci-job --image runner --env DEPLOY_TOKEN=marker-pod
k create deployment web --image web:1
k set env deployment/web DB_PASSWORD=marker-variable
moment=$(revision)
k delete configmap/app pod/ci-job deployment/web --cascade=foreground

grant view
as_team reckon history -n "$ns" --wide >"$work/history"
as_team reckon export -n "$ns" >"$work/export"
! grep marker "$work/history" "$work/export" || wrong "a viewer reads a deleted password"
grep -q '"DB_PASSWORD":"\*\*\*"' "$work/export" || wrong "the export lacks the key"
! as_team reckon get configmaps -n "$ns" --at "$moment" -o yaml 2>"$work/error" || wrong "a viewer gets the whole ConfigMap"
grep -q 'removed since' "$work/error" || wrong "the refusal does not say why: $(cat "$work/error")"
as_team reckon get configmaps -n "$ns" --at "$moment" | grep '^app ' || wrong "the table lacks the ConfigMap"
as_team reckon diff configmap/app -n "$ns" --since "$moment" -o json >"$work/diff"
[ "$(jq -r .from.object.data.DB_PASSWORD "$work/diff")" = '***' ] || wrong "the diff lacks the masked object: $(cat "$work/diff")"

grant edit
as_team reckon export -n "$ns" >"$work/export"
for place in configmap pod variable; do
    grep -q "marker-$place" "$work/export" || wrong "an editor does not see the value of the $place"
done
