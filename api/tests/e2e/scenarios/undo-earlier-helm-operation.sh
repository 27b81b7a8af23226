#!/bin/bash
# One Helm upgrade breaks a setting, and the next changes another. The undo of the first asks nothing, and one revision stays deployed.
. "$(dirname "$0")/undo.sh"

mkdir -p "$HOME/app/templates"
printf 'apiVersion: v2\nname: app\nversion: 1.0.0\n' >"$HOME/app/Chart.yaml"
echo '{apiVersion: v1, kind: ConfigMap, metadata: {name: app}, data: {DB: "{{ .Values.db }}", BANNER: "{{ .Values.banner }}"}}' >"$HOME/app/templates/map.yaml"
ship() { helm upgrade --install app "$HOME/app" --set "db=$1,banner=$2"; }

ship production one
ship staging one
mark
ship staging two

run 0 undo --release app -n default --until "$((moment - 1))"
[ "$(field configmap/app '{.data.DB} {.data.BANNER}')" = 'production two' ] || wrong "$(kubectl get configmap app -o yaml)"
[ "$(helm history app -o json | jq 'map(select(.status == "deployed")) | length')" = 1 ] || wrong "$(helm history app)"
ship production three
