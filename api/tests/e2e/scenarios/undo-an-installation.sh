#!/bin/bash
# The undo of an installation deletes a Deployment and its Secret. The pod goes with its Deployment, so it does not fail the wait.
. "$(dirname "$0")/helm.sh"

chart() {
    object v1 Secret app '.stringData.KEY = "x"'
    deployment app 1 app:1 '.spec.template.spec.containers[0].envFrom = [{secretRef: {name: "app"}}]'
}
deploy app chart
await app:1 serving

run 0 undo --release app -n default --yes --wait
never_says 'carr(y|ies) the change'
await 0 count_pods
