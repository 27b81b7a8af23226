#!/bin/bash
# A Deployment of 400 kB under a quota of five pods. Run the servers under a memory limit: the leader asks for several GB.
. "$(dirname "$0")/team.sh"
k create quota small --hard pods=5
args=$(printf '"a",%.0s' $(seq 99999))
k create -f - <<END
{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "large"}, "spec": {"replicas": 500, "selector": {"matchLabels": {"a": "b"}},
 "template": {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "none.invalid/a", "imagePullPolicy": "Never", "args": [$args"a"]}]}}}}
END
k wait deployment/large --for 'jsonpath={.status.replicas}=5' --timeout 60s || wrong "the controllers did not create the five pods"
