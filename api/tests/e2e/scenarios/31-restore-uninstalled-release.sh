#!/bin/bash
# velero-io/velero#3359, #1902. Needs: Reckon, nodes, helm.
# A release with a ClusterRoleBinding and a PriorityClass is uninstalled by mistake, and its namespace is restored. What the restored objects
# need at the cluster's scope comes back too, or the output names it.
. "$(dirname "$0")/more.sh"
mkdir -p "$TMP/c/templates"; printf 'apiVersion: v2\nname: agent\nversion: 1.0.0\n' >"$TMP/c/Chart.yaml"; cd "$TMP/c/templates" || exit 2
object ServiceAccount agent >account.yaml; typed scheduling.k8s.io/v1 PriorityClass "$NS-class" '.value=10' >class.yaml
k create clusterrolebinding "$NS-binding" --clusterrole=view --serviceaccount="$NS:agent" --dry-run=client -o yaml >binding.yaml
deployment agent 1 '.spec.template.spec+={serviceAccountName:"agent",priorityClassName:"'"$NS"'-class"}' >agent.yaml; cd "$OLDPWD" || exit 2
later delete "pc/$NS-class" "clusterrolebinding/$NS-binding"
must helm -n "$NS" install agent "$TMP/c"; scene 20 1 running; moment; must helm -n "$NS" uninstall agent; scene 20 0 running
restore -n "$NS" --at "$AT"; note exit "$CODE"; note helm "$(helm -n "$NS" list -o json | jq -r '.[].status')"; note running "$(await 4 1 running)"
for each in "clusterrolebinding/$NS-binding" "pc/$NS-class"; do
  want "${each%/*}" "$({ [ "$(there "$each")" = there ] || grep -q "${each#*/}" <<<"$SAID"; } && echo back-or-named || echo missing-in-silence)" back-or-named
done
verdict
