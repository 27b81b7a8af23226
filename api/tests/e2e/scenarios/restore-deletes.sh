#!/bin/bash
# A restore must not delete a live Deployment whose past version a policy denies.
. "$(dirname "$0")/team.sh"
web() { echo "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 0, selector: {matchLabels: {v: $1}},
  template: {metadata: {labels: {v: $1}}, spec: {containers: [{name: c, image: 'none.invalid/web:$1'}]}}}}" | sed '1i ---' | k create -f -; }
web old; at=$(revision); k delete deployment web; web new
cat >"$work/policy.yaml" <<END
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: $ns}
spec:
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $ns}}
    resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments]}]
  validations: [{expression: "!object.spec.template.spec.containers[0].image.endsWith(':old')"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: $ns}
spec: {policyName: $ns, validationActions: [Deny]}
END
kubectl create -f "$work/policy.yaml"
reckon restore -n $ns deployment/web --at "$at" --yes || true
kubectl delete -f "$work/policy.yaml"
k get deployment web || wrong "neither version exists"
