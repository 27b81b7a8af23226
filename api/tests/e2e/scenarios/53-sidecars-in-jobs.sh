#!/bin/bash
# shellcheck disable=SC2317 # Functions are called by name.
# kubernetes/kubectl#1739, kubernetes/kubernetes#120234, #125880. Needs: real containers.
# A sidecar that is killed at the end does not fail its Job. A failed init container fails the Job and stops the sidecar. A sidecar that never
# starts up is restarted even under Never, and its pod can be deleted without waiting out the grace period.
. "$(dirname "$0")/more.sh"
side() { echo '.initContainers+=[.containers[0]+{name:"'"$1"'",command:["sh","-c","'"$2"'"]}+'"${3:-{\}}"']'; }; always='{restartPolicy:"Always"}' polite="trap 'exit 0' TERM; while :; do sleep 0.3; done"
make job good true ".spec.template.spec|=($(side proxy 'exec sleep 999' "$always"))"; make job bad true ".spec.template.spec|=($(side proxy "$polite" "$always")|$(side setup 'exit 3'))"
make pod stuck true ".spec|=(.restartPolicy=\"Never\"|.terminationGracePeriodSeconds=600|$(side first "$polite" "$always"'+{startupProbe:{exec:{command:["false"]},periodSeconds:2,failureThreshold:4}}')|$(side second "$polite" "$always"))"
ended() { field "job/$1" '[.status.conditions[]?.type]|last'; }; column() { k get pods -l "app=$1" --no-headers | awk '{print $3}'; }
want good "$(await 40 Complete ended good) $(column good)" 'Complete Completed'; want bad "$(await 40 Failed ended bad)" Failed
want sidecar-stopped "$(field pods '.items[]|select(.metadata.labels.app=="bad").status.initContainerStatuses|map(.state|keys[0])')" '["terminated","terminated"]'
want restarted "$(await 50 '["Pending",true]' field pod/stuck '.status|[.phase,.initContainerStatuses[0].restartCount>0]')" '["Pending",true]'
must k delete pod stuck --wait=false; want deleted "$(await 20 gone there pod/stuck)" gone
verdict
