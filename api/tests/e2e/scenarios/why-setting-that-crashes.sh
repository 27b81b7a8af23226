#!/usr/bin/env bash
# An upgrade changes a setting and its checksum. The program crashes without naming the value, and the advice of `why` must repair it.
. "$(dirname "$0")/more.sh"

mkdir -p "$TMP/chart/templates"
printf 'apiVersion: v2\nname: app\nversion: 1.0.0\n' >"$TMP/chart/Chart.yaml"
deploy() { # MODE
    object ConfigMap app ".data.MODE = \"$1\"" >"$TMP/chart/templates/settings.yaml"
    # shellcheck disable=SC2016
    deployment app 1 '.spec.strategy.type = "Recreate" | .spec.template.metadata.annotations.checksum = "'"$1"'"
        | .spec.template.spec.containers[0] += {imagePullPolicy: "Never", envFrom: [{configMapRef: {name: "app"}}],
            command: ["sh", "-c", "[ $MODE = safe ] || { echo invalid configuration; exit 1; }; exec sleep 9999"]}' >"$TMP/chart/templates/app.yaml"
    must helm -n "$NS" upgrade --install app "$TMP/chart"
}

deploy safe
scene 60 1 field deployment/app .status.availableReplicas
deploy fast
want advice "$(await 60 yes says '^Try: +reckon undo --id [0-9a-f-]+ --dry-run' reckon why deployment/app -n "$NS")" yes

scene 60 true field pods 'any(.items[].status.containerStatuses[]?; .restartCount > 1)'
reckon why deployment/app -n "$NS" | tee "$TMP/answer"
want setting "$(says 'data.MODE: safe → fast' cat "$TMP/answer")" yes
want operation "$(says 'as a part of Helm upgrade app v2' cat "$TMP/answer")" yes
want noise "$(grep -cE '^Trigger:|sh\.helm\.release' "$TMP/answer")" 0

read -ra advice < <(sed -nE 's/^Try: +(.*) --dry-run.*/\1/p' "$TMP/answer")
must "${advice[@]}"
want repaired "$(field configmap/app .data.MODE) $(helm -n "$NS" list -o json | jq -r '.[].revision')" 'safe 1'
want serving "$(await 60 1 field deployment/app .status.availableReplicas)" 1
verdict
