#!/bin/bash
# An ingress controller is uninstalled. The undo of its class alone is no success, and the advice of `why` brings back the release.
. "$(dirname "$0")/helm.sh"

edge() {
    deployment edge 1 edge:1
    object networking.k8s.io/v1 IngressClass edge '.spec.controller = "example.com/edge"'
}
deploy edge edge
deployment web 1 web:1 | kubectl create -f -
kubectl expose deployment web --port 80
kubectl create ingress web --class edge --default-backend web:80
await 'edge:1 web:1' serving

helm uninstall edge
await web:1 serving
run 0 why ingress/web
says '^(Undo|Try): +reckon undo --id '
first_answer=$said

run 1 undo "$(reckon history ingressclass/edge -o json | jq '[.items[].revision] | max')" --yes --wait
says 'only a part of Helm uninstall edge v1, which also changed apps/deployments/default/edge; to undo all of it: reckon undo --id '
says 'not known to be back'
never_says 'The service is back'
grep -qF -- "$(printed 'to undo all of it: ')" <<<"$first_answer" || wrong 'why and undo name different operations'

said=$first_answer
follow_advice 0 --yes --wait
says 'The service is back'
never_says 'only a part|Unhealthy|reports no health'
[ "$(serving) $(deployed_version edge)" = 'edge:1 web:1 1' ] || wrong "$(serving; helm list)"
