#!/bin/bash
# An undo and a restore hold a Deployment whose old pod is on a lost node. The two commands that they print bring it back.
set -euo pipefail

kubectl create -f - <<YAML
{apiVersion: v1, kind: Node, metadata: {name: unplugged}}
YAML
kubectl patch node unplugged --subresource=status -p '{"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}'
kubectl wait --for=create serviceaccount/default --timeout=60s
kubectl create -f - <<YAML
apiVersion: apps/v1
kind: Deployment
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      nodeName: unplugged
      containers: [{name: db, image: db, volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, hostPath: {path: /srv/db}}]
YAML

pods() { kubectl get pods --selector=app=db --output=name; }
await_pod() { kubectl wait deployment/db --for=jsonpath='{.status.replicas}'=1 --timeout=60s; }
revision() { kubectl get --raw /api/v1/namespaces | jq -r .metadata.resourceVersion; }

for command in undo restore; do
    await_pod
    old=$(pods)
    moment=$(revision)
    kubectl delete deployment db
    kubectl wait "$old" --for=jsonpath='{.metadata.deletionTimestamp}' --timeout=60s

    code=0
    if [ "$command" = undo ]; then
        output=$(reckon undo deployment/db --since "$((moment + 1))" --yes) || code=$?
    else
        output=$(reckon restore deployment/db --at "$moment" --yes) || code=$?
    fi
    echo "$output"
    test "$code" = 1
    grep -q '^apps/deployments/default/db not back: .* its node unplugged is lost' <<<"$output"
    test "$(pods)" = "$old"

    end_wait=$(sed -n 's/.* and then run: //p' <<<"$output")
    resume=$(sed -n 's/^To bring back the rest: //p' <<<"$output")
    eval "$end_wait"
    eval "$resume"
    await_pod
    test "$(pods | wc -l)" = 1
    test "$(pods)" != "$old"
done
