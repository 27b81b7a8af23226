#!/usr/bin/env bash
# A real Kubernetes in kubeadm's layout, with a stock kubelet, and a way to run the commands of a documentation page against it.
# shellcheck source=../ecosystem/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../ecosystem/lib.sh"
mkdir "$dir/bin" "$dir/static"
ln -s "$reckon" "$dir/bin/reckon"
PATH=$dir/bin:$("$repository/api/tests/lab/rival.py")
export PATH HOME=$dir
cd "$dir" || exit

# commands PAGE HEADING: prints the shell blocks of that section.
commands() {
    awk -v heading="$2" '/^#+ / { sub(/^#+ /, ""); found = $0 == heading } /^```/ { inside = $0 == "```sh"; next } found && inside' \
        "$repository/docs/$1.md" | grep . || echo "echo 'no commands under $2'; exit 1"
}

# Does the kubelet's part for static pods: each manifest's command runs, as a plain process.
sync_static_pods() {
    local name words pid
    for name in kube-scheduler kube-controller-manager kube-apiserver etcd; do
        if [ ! -e "/etc/kubernetes/manifests/$name.yaml" ] && [ -e "$dir/static/$name" ]; then
            pid=$(<"$dir/static/$name")
            kill -KILL "$pid" || true
            wait "$pid" || true
            rm "$dir/static/$name"
        fi
    done
    for name in etcd kube-apiserver kube-controller-manager kube-scheduler; do
        if [ -e "/etc/kubernetes/manifests/$name.yaml" ] && [ ! -e "$dir/static/$name" ]; then
            mapfile -t words < <(sed -n 's/^    - //p' "/etc/kubernetes/manifests/$name.yaml")
            "${words[@]}" &>>"$dir/$name.log" &
            echo $! >"$dir/static/$name"
            case $name in
            etcd) expect 'etcd starts' true curl -sS --cacert "$pki/etcd/ca.crt" --cert "$pki/etcd/ca.crt" --key "$pki/etcd/ca.key" https://127.0.0.1:2379/health ;;
            kube-apiserver) expect 'kube-apiserver starts' '^ok$' kubectl get --raw /readyz ;;
            esac
        fi
    done
}

# manifest PROGRAM FLAG…
manifest() {
    cat >"/etc/kubernetes/manifests/$1.yaml" <<END
apiVersion: v1
kind: Pod
metadata: {name: $1, namespace: kube-system, labels: {component: $1}}
spec:
  schedulerName: none
  containers:
  - name: $1
    image: $1
    command:
$(printf '    - %s\n' "$@")
END
}

pki=/etc/kubernetes/pki
# certificate NAME SUBJECT [CA [NAMES]]: with an RSA key in PKCS #1, as kubeadm writes them.
certificate() {
    local signed=()
    [ -z "${3:-}" ] || signed=(-CA "$pki/$3.crt" -CAkey "$pki/$3.key" -addext basicConstraints=CA:false -addext "subjectAltName=${4:-DNS:client}")
    openssl genrsa -traditional -out "$pki/$1.key" 2048
    openssl req -x509 -key "$pki/$1.key" -out "$pki/$1.crt" -subj "$2" -days 3650 "${signed[@]}"
}

# user NAME SUBJECT: writes /etc/kubernetes/NAME.conf.
user() {
    certificate "$1" "$2" ca
    jq -n --arg pki "$pki" --arg name "$1" '{apiVersion: "v1", kind: "Config", "current-context": $name, contexts: [{$name, context: {cluster: $name, user: $name}}],
        clusters: [{$name, cluster: {server: "https://10.0.1.1:6443", "certificate-authority": "\($pki)/ca.crt"}}],
        users: [{$name, user: {"client-certificate": "\($pki)/\($name).crt", "client-key": "\($pki)/\($name).key"}}]}' >"/etc/kubernetes/$1.conf"
}

prepare_machines() {
    start_server
    prepare_kubelet
    terminate server
    # The last step of the clean-up was to stop that server, and the one before to remove the agent.
    undo=()
    mkdir -p /etc/kubernetes "$dir/var"
    mount -t tmpfs tmpfs /etc/kubernetes
    mount --bind "$dir/var" /var/lib
    mkdir -p /etc/kubernetes/{manifests,pki/etcd}
    ip -batch - <<<$'address add 10.0.1.1/32 dev uplink\nroute add 10.96.0.0/12 via 198.51.100.2'
    sysctl --quiet net.ipv4.ip_forward=1
}

start_kubernetes() {
    prepare_machines
    certificate ca /CN=kubernetes
    certificate front-proxy-ca /CN=front-proxy-ca
    certificate sa /CN=tokens
    certificate etcd/ca /CN=etcd-ca
    certificate etcd/server /CN=etcd etcd/ca IP:127.0.0.1
    certificate apiserver-etcd-client /CN=client etcd/ca
    certificate apiserver /CN=kube-apiserver ca DNS:kubernetes,DNS:api.example.test,IP:10.96.0.1,IP:10.0.1.1
    user admin /O=system:masters/CN=admin
    user kubelet /O=system:nodes/CN=system:node:kubelet
    for name in controller-manager scheduler proxy; do user "$name" "/CN=system:kube-$name"; done
    manifest etcd --data-dir=/var/lib/etcd --{listen,advertise}-client-urls=https://127.0.0.1:2379 --client-cert-auth \
        --trusted-ca-file=$pki/etcd/ca.crt --cert-file=$pki/etcd/server.crt --key-file=$pki/etcd/server.key
    manifest kube-apiserver --advertise-address=10.0.1.1 --allow-privileged=true --authorization-mode=Node,RBAC --client-ca-file=$pki/ca.crt \
        --enable-admission-plugins=NodeRestriction --etcd-servers=https://127.0.0.1:2379 --etcd-cafile=$pki/etcd/ca.crt \
        --etcd-certfile=$pki/apiserver-etcd-client.crt --etcd-keyfile=$pki/apiserver-etcd-client.key --kubelet-client-certificate=$pki/admin.crt \
        --kubelet-client-key=$pki/admin.key --kubelet-preferred-address-types=InternalIP --requestheader-allowed-names=front-proxy-client \
        --requestheader-client-ca-file=$pki/front-proxy-ca.crt --requestheader-username-headers=X-Remote-User \
        --service-account-issuer=https://issuer.example.test --service-account-{signing-,}key-file=$pki/sa.key \
        --service-cluster-ip-range=10.96.0.0/12 --tls-cert-file=$pki/apiserver.crt --tls-private-key-file=$pki/apiserver.key
    manifest kube-controller-manager --kubeconfig=/etc/kubernetes/controller-manager.conf --root-ca-file=$pki/ca.crt \
        --service-account-private-key-file=$pki/sa.key --use-service-account-credentials=true
    manifest kube-scheduler --kubeconfig=/etc/kubernetes/scheduler.conf
    export KUBECONFIG=/etc/kubernetes/admin.conf
    later 'rm /etc/kubernetes/manifests/*; sync_static_pods'
    sync_static_pods
    expect 'the controllers run' '^default$' field serviceaccount/default .metadata.name -n kube-system
}

# start_kubelet IMAGE [FLAG…]
start_kubelet() {
    local node=$repository/api/tests/ecosystem/kubelet-node
    "${on_node[@]}" "$node" run "reckon-kubelet-$$" "$(dirname "$(command -v kubelet)")" "$dir/kubelet" "$dir/model" /etc/kubernetes/proxy.conf "$1" \
        --kubeconfig /etc/kubernetes/kubelet.conf --client-ca-file "$pki/ca.crt" --node-ip 198.51.100.2 "${@:2}" &>"$dir/kubelet.log" &
    later "kill -KILL $!; wait $!; $node clean reckon-kubelet-$$"
    ready node/kubelet
}

# A volume for one claim.
host_volume() {
    mkdir -m 777 "$dir/volume"
    jq -n --arg path "$dir/volume" '{apiVersion: "v1", kind: "PersistentVolume", metadata: {name: "disk"},
        spec: {capacity: {storage: "20Gi"}, accessModes: ["ReadWriteOnce"], hostPath: {$path}}}' | kubectl create -f -
}
