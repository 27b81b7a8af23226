#!/usr/bin/env bash
# Shared by the scripts beside it, which take the program as their first argument and run as root inside .ci/isolated.
set -euo pipefail
ip link show nowhere &>/dev/null || { echo "run this inside .ci/isolated --root" >&2; exit 2; }
reckon=$(realpath "${1:?usage: $0 RECKON}")
repository=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../..")
dir=$(mktemp -d)
export KUBECONFIG=$dir/server/admin.kubeconfig KUBECACHEDIR=$dir/cache no_proxy='*'
image=reckon.local/box:1 undo=() on_node=() server_flags=()
mkdir "$dir/images"
"$reckon" demo-image box:1 --to "$dir/images"

# Runs a command at the end, before those that were named earlier.
later() { undo=("$*" "${undo[@]}"); }

finish() {
    local status=$? step
    set +e
    if [ "$status" != 0 ]; then
        kubectl events --all-namespaces --types Warning --request-timeout 5s | tail -n 20
        tail -n 15 "$dir"/*.log
    fi
    for step in "${undo[@]}"; do eval "$step" &>/dev/null; done
    [ -z "${RECKON_LOGS:-}" ] || cp "$dir"/*.log "$RECKON_LOGS"
    rm -rf --one-file-system "$dir"
}
trap finish EXIT

# expect WHAT REGEX COMMAND…: repeats the command until its output matches, for $patience seconds.
expect() {
    local deadline=$((SECONDS + ${patience:-120})) seen
    until seen=$("${@:3}" 2>&1) || true; [[ $seen =~ $2 ]]; do
        ((SECONDS < deadline)) || { echo "WRONG: $1: expected /$2/, saw: ${seen:0:2000}"; exit 1; }
        sleep "${pause:-0.5}"
    done
    echo "ok after $SECONDS s: $1"
}

field() { kubectl get "$1" -o json "${@:3}" | jq -cr "$2"; }
ready() { expect "$1 is ready" 'condition met' kubectl wait --for condition=Ready --timeout 10s "$@"; }
assemble() { "$repository/examples/assemble-image" "$@"; }

# pod NAME [JQ]: creates a web server on port 8080. The filter changes the spec.
pod() {
    jq -n --arg name "$1" --arg image "$image" '{apiVersion: "v1", kind: "Pod", metadata: {$name, labels: {app: $name}},
        spec: ({terminationGracePeriodSeconds: 1, containers: [{name: "main", $image, imagePullPolicy: "Never"}]} | '"${2:-.}"')}' | kubectl create -f -
}

# launch NAME COMMAND…: runs it in the background until `terminate NAME [SIGNAL]` or the end, with the files $dir/NAME.{log,pid}.
launch() {
    "$repository/api/tests/launcher.py" start "$dir/$1" "${@:2}"
    later terminate "$1"
}
terminate() { "$repository/api/tests/launcher.py" stop "$dir/$1" "${@:2}"; }

start_server() {
    launch server "$reckon" server --init --name server --data-dir "$dir/server" "${server_flags[@]}"
    expect 'the server starts' token ls "$dir/server"
    expect 'the default account exists' '^default$' field serviceaccount/default .metadata.name
}

# Gives the node a network namespace of its own, at 198.51.100.2. The server is at 192.0.2.1.
separate_node() {
    ip netns add node
    ip link add node type veth peer name eth0 netns node
    ip -batch - <<<$'address add 198.51.100.1/24 dev node\nlink set node up'
    ip -n node -batch - <<<$'link set lo up\naddress add 198.51.100.2/24 dev eth0\nlink set eth0 up\nroute add default via 198.51.100.1'
    on_node=(nsenter --net=/run/netns/node)
}

agent_flags=(--server https://192.0.2.1:6443 --token-file "$dir/server/agent-token" --name node --data-dir "$dir/agent" --images "$dir/images")
start_agent() {
    [ -e "$dir/agent.log" ] || later remove_agent
    launch agent "${on_node[@]}" "$reckon" agent "${agent_flags[@]}"
    ready node/node
}
stop_agent() { terminate agent; }
remove_agent() { "${on_node[@]}" "$reckon" agent "${agent_flags[@]}" --remove; }

# Prepares what kubelet-node needs. The server must be running.
prepare_kubelet() {
    # An agent runs once, for its containerd configuration and pause image.
    start_agent
    mkdir -p "$dir/model/containerd" "$dir/files"
    cp -a "$dir"/agent/{pause.tar,cni} "$dir/model"
    sed "s|$dir/agent|$dir/model|g" "$dir/agent/containerd/config.toml" >"$dir/model/containerd/config.toml"
    stop_agent
    remove_agent
    kubectl delete node node
    separate_node
    ip route add 10.250.0.0/24 via 198.51.100.2
    "${on_node[@]}" sysctl --quiet net.ipv4.ip_forward=1
}

# The files of a webhook behind the Service default/web, which denies everything.
write_webhook() {
    openssl req -x509 -newkey rsa:2048 -nodes -keyout "$dir/files/key" -out "$dir/files/crt" -subj /CN=web -addext subjectAltName=DNS:web.default.svc \
        -addext basicConstraints=CA:false 2>/dev/null
    cat >"$dir/files/deny" <<'END'
while IFS=$': \r' read -r name value && [ -n "$name" ]; do
    case $name in [Cc]ontent-[Ll]ength) length=$value ;; esac
done
body=$(head -c "$length" | jq -c '{apiVersion, kind, response: {uid: .request.uid, allowed: false, status: {message: "denied on the kubelet"}}}')
printf 'HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nConnection: close\r\nContent-Length: %s\r\n\r\n%s' "${#body}" "$body"
END
}
