#!/bin/bash
# Needs: Reckon, helm.
# Undoing Helm's last operation takes back its cluster-scoped objects and Helm's record too, and keeps what others have changed since.
. "$(dirname "$0")/more.sh"
mkdir -p "$TMP/c/templates"; printf 'apiVersion: v2\nname: app\nversion: 1.0.0\n' >"$TMP/c/Chart.yaml"; later delete clusterrole "$NS"
deploy() { # deploy VERSION
  object ConfigMap settings ".data.version=\"$1\"" >"$TMP/c/templates/settings.yaml"; object Secret "only-$1" >"$TMP/c/templates/only.yaml"
  typed rbac.authorization.k8s.io/v1 ClusterRole "$NS" ".metadata.labels.version=\"$1\"" >"$TMP/c/templates/role.yaml"
  must helm -n "$NS" upgrade --install app "$TMP/c"
}
state() {
  echo "$(helm -n "$NS" list -o json | jq -r '.[]|"\(.revision) \(.status)"') $(field cm/settings '[.data.version,.data.mine]|join("+")')" \
    "$(field "clusterrole/$NS" .metadata.labels.version) $(field secrets '[.items[].metadata.name|select(startswith("only"))]|join("+")')"
}
undo() { SAID=$(reckon undo "$@" 2>&1); CODE=$?; echo "$SAID"; }
old='1 deployed a+x a only-a' new='2 deployed b+x b only-b'
deploy a; deploy b; must k patch cm settings -p '{"data":{"mine":"x"}}'
undo --release app -n "$NS" --dry-run; want dry-run "$CODE $(state)" "0 $new"
undo --release app -n "$NS"; want upgrade "$CODE $(state)" "0 $old"
read -ra printed < <(sed -n '$s/^To undo this: //p' <<<"$SAID"); must "${printed[@]}"; want printed-command "$(state)" "$new"
must helm -n "$NS" uninstall app; undo --release app -n "$NS"; want uninstall "$CODE $(state)" "0 $new"
deploy c; must k patch cm settings -p '{"data":{"version":"d"}}'
undo --release app -n "$NS"; want conflict "$CODE $(grep -c 'not back: data.version' <<<"$SAID") $(state)" '1 1 3 deployed d+x c only-c'
undo --release app -n "$NS" --conflicts keep; want skipped "$CODE $(state)" '0 2 deployed d+x b only-b'

moment; as_ann=(--as "ann-$NS" --as-group system:masters)
must k "${as_ann[@]}" delete cm/settings secret/only-b
undo --user "ann-$NS" --since "$AT" --keep secrets; want user "$CODE $(there cm/settings) $(there secret/only-b)" '0 there gone'
restore cm,secrets -n "$NS" -l app.kubernetes.io/managed-by=Helm --at "$AT"
want restored "$CODE $(there secret/only-b) $(sed -n 3p <<<"$SAID")" "0 there It discards later changes by ann-$NS (1 object)."
verdict
