# shellcheck shell=bash
# Sourced by the scripts that stage a mistake with Helm. It adds to undo.sh.
. "$(dirname "$0")/undo.sh"

object() { # API-VERSION KIND NAME [JQ]
    jq -n --arg apiVersion "$1" --arg kind "$2" --arg name "$3" '{$apiVersion, $kind, metadata: {$name}} | '"${4:-.}"
}

# Installs or upgrades a release, whose chart has the objects that a command prints.
deploy() { # RELEASE COMMAND…
    mkdir -p "$HOME/$1/templates"
    printf 'apiVersion: v2\nname: %s\nversion: 1.0.0\n' "$1" >"$HOME/$1/Chart.yaml"
    "${@:2}" | jq -c . | sed 's/^/---\n/' >"$HOME/$1/templates/all.yaml"
    helm upgrade --install "$1" "$HOME/$1"
}

deployed_version() { helm list -o json | jq -r --arg name "$1" '.[] | select(.name == $name and .status == "deployed") | .revision'; }

# Runs the command that `why` has advised, without --dry-run and with these flags, and expects an exit code.
follow_advice() { # CODE FLAG…
    local advice
    read -ra advice < <(sed -nE 's/^(Undo|Try): +reckon ([^#]*).*/\2/p' <<<"$said" | sed 's/--dry-run//') || wrong 'there is no advice'
    run "$1" "${advice[@]}" "${@:2}"
}

# A setting and the variable that reads it. The pods need a node with this system.
application() { # IMAGE KEY SYSTEM
    object v1 ConfigMap app ".data.$2 = \"x\""
    object v1 Secret app ".stringData.image = \"$1\""
    deployment app 1 "$1" '.spec.strategy.type = "Recreate" | .spec.template.spec |= (.nodeSelector["kubernetes.io/os"] = "'"$3"'"
        | .containers[0].env = [{name: "URL", valueFrom: {configMapKeyRef: {name: "app", key: "'"$2"'"}}}])'
}
application_state() { echo "$(serving) $(field configmap/app '{.data}') $(field secret/app '{.data.image}' | base64 -d) $(deployed_version app)"; }
