#!/usr/bin/env bash
# An Ingress has no edge to its controller or to a webhook, so its answer must end with what has failed elsewhere.
# shellcheck source=api/tests/e2e/scenarios/undo.sh
. "$(dirname "$0")/undo.sh"

kubectl create namespace edge
deployment proxy 1 proxy:1 '.spec.strategy.type = "Recreate"' | kubectl -n edge create -f -
deployment web 1 web:1 | kubectl create -f -
kubectl -n edge expose deployment proxy --port 80
kubectl expose deployment web --port 80
kubectl create ingress web --default-backend web:80
kubectl wait deployment --all -A --for condition=Available
kubectl create -f - <<'EOF'
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: checker}
webhooks:
- name: check.example.com
  sideEffects: None
  admissionReviewVersions: [v1]
  rules: [{apiGroups: [networking.k8s.io], apiVersions: [v1], operations: ["*"], resources: [ingresses]}]
  clientConfig: {service: {namespace: edge, name: proxy, port: 80}}
EOF
kubectl taint node simulated-2 reserved=yes:NoSchedule
run 0 why ingress/web
says 'Failed: +nothing'
run 0 why -A
says 'the node has the taints reserved'
never_says 'reckon undo'

ops -n edge patch deployment proxy -p '{"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/os": "windows"}}}}}'
await Unschedulable kubectl -n edge get pods -o 'jsonpath={.items[*].status.conditions[0].reason}'
run 0 why ingress/web
says 'Symptom: none'
says 'Failed: +apps/deployments/edge/proxy: 0 of 1 pods are available'
says 'and with it .*validatingwebhookconfigurations/checker'
says 'Changed: .* as ops by kubectl: apps/deployments/edge/proxy updated \(kubectl patch\)'

# A team's member learns only of the namespaces that it may read.
for role in view reckon:restorer; do kubectl create rolebinding "$role" --clusterrole "$role" --user team; done
run 0 why ingress/web --as team
says 'Changed: .*ingresses/default/web created'
never_says 'edge|proxy|checker|simulated-2'
for role in view reckon:restorer; do kubectl -n edge create rolebinding "$role" --clusterrole "$role" --user team; done
run 0 why ingress/web --as team
says 'Failed: +apps/deployments/edge/proxy'
never_says checker
