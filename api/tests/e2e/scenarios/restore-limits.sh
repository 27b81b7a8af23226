#!/bin/bash
# A team's restore must not store a pod without a memory limit where a LimitRange and a quota require one.
. "$(dirname "$0")/team.sh"
grant admin reckon:restorer
k run p --image none.invalid/a --image-pull-policy Never; at=$(revision); k delete pod p --now
echo '{"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "l"}, "spec": {"limits": [{"type": "Container", "max": {"memory": "128Mi"}}]}}' | k create -f -
k create quota q --hard limits.memory=256Mi
as_team reckon restore -n $ns pod/p --at "$at" --yes || true
limit=$(k get pod p -o 'jsonpath={.spec.containers[0].resources.limits.memory}') || exit 0
[ -n "$limit" ] || wrong "the pod is back without a limit"
