#!/bin/bash
# A member of a team gets only commands that the member can run, and learns of no object that is hidden.
. "$(dirname "$0")/helm.sh"

reckon kubeconfig --user ann --ttl 1h >"$HOME/ann"
for role in admin reckon:restorer reckon:secret-history; do
    kubectl create rolebinding "$role" --clusterrole "$role" --user ann
done
as_ann() { KUBECONFIG=$HOME/ann "$@"; }

deploy app application app:1 url linux
await app:1 serving
deploy app application app:2 address windows
await 1 count_pods --field-selector spec.nodeName=

as_ann run 0 why deployment/app -n default
says '^(Undo|Try): +reckon undo --id [0-9a-f-]+ -n default'
as_ann follow_advice 0 --yes --wait
says 'The service is back'
await 'app:1 {"url":"x"} app:1 1' application_state

with_role() {
    application "$@"
    object rbac.authorization.k8s.io/v1 ClusterRole concealed ".metadata.labels.key = \"$2\""
}
deploy app with_role app:1 url linux
deploy app with_role app:2 address windows
await 1 count_pods --field-selector spec.nodeName=

as_ann run 0 why deployment/app -n default
says '^(Undo|Try): +reckon undo [0-9]+ '
never_says 'concealed'
as_ann follow_advice 0 --yes
says 'only a part of Helm upgrade app v3; you lack the rights to undo all of it'
never_says 'concealed'
await app:1 serving
