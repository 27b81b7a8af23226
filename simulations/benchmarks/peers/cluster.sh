#!/bin/bash
# A real Kubernetes control plane on this machine, on 127.0.0.1 alone: etcd, kube-apiserver, kube-controller-manager, kube-scheduler.
# usage: RUN=<scratch folder> cluster.sh up|down
# up makes the certificates once, keeps what etcd has under $RUN/etcd-data, and leaves $RUN/admin.kubeconfig; down ends what up started.
set -eu
: "${RUN:?}"
APIPORT=${APIPORT:-26443} ETCDPORT=${ETCDPORT:-22379} ETCDPEER=${ETCDPEER:-22380} KCMPORT=${KCMPORT:-30257} SCHEDPORT=${SCHEDPORT:-30259}
ETCD_MEMBERS=${ETCD_MEMBERS:-1} # each further one takes ports ten higher
pki=$RUN/pki; services=10.96.0.0/16; here=127.0.0.1

authority() { # authority NAME: NAME.crt and NAME.key
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 -subj "/CN=$1" -keyout "$pki/$1.key" -out "$pki/$1.crt" \
    -addext 'basicConstraints=critical,CA:TRUE' -addext 'keyUsage=critical,digitalSignature,keyEncipherment,keyCertSign' 2>/dev/null
}

certificate() { # certificate NAME AUTHORITY SUBJECT USAGE [NAMES]
  printf 'basicConstraints=critical,CA:FALSE\nkeyUsage=critical,digitalSignature,keyEncipherment\nextendedKeyUsage=%s\n%s\n' "$4" "${5:+subjectAltName=$5}" >"$pki/$1.ext"
  openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "$3" -keyout "$pki/$1.key" -out "$pki/$1.csr" 2>/dev/null
  openssl x509 -req -days 3650 -in "$pki/$1.csr" -CA "$pki/$2.crt" -CAkey "$pki/$2.key" -CAcreateserial -extfile "$pki/$1.ext" -out "$pki/$1.crt" 2>/dev/null
}

kubeconfig() { # kubeconfig NAME: of the certificate of that name
  cat <<CONFIG
apiVersion: v1
kind: Config
clusters:
- name: peer
  cluster:
    server: https://$here:$APIPORT
    certificate-authority-data: $(base64 -w0 <"$pki/kubernetes-ca.crt")
users:
- name: $1
  user:
    client-certificate-data: $(base64 -w0 <"$pki/$1.crt")
    client-key-data: $(base64 -w0 <"$pki/$1.key")
contexts:
- name: peer
  context:
    cluster: peer
    user: $1
current-context: peer
CONFIG
}

identities() {
  mkdir -p "$pki"
  if [ ! -e "$pki/done" ]; then
    authority kubernetes-ca; authority front-proxy-ca
    certificate apiserver kubernetes-ca /CN=kube-apiserver serverAuth \
      "DNS:kubernetes,DNS:kubernetes.default,DNS:kubernetes.default.svc,DNS:kubernetes.default.svc.cluster.local,DNS:localhost,IP:10.96.0.1,IP:$here"
    certificate admin kubernetes-ca /O=system:masters/CN=admin clientAuth
    certificate kcm kubernetes-ca /CN=system:kube-controller-manager clientAuth
    certificate scheduler kubernetes-ca /CN=system:kube-scheduler clientAuth
    certificate front-proxy front-proxy-ca /CN=front-proxy-client clientAuth
    openssl genrsa -out "$pki/sa.key" 2048 2>/dev/null; openssl rsa -in "$pki/sa.key" -pubout -out "$pki/sa.pub" 2>/dev/null
    touch "$pki/done"
  fi
  for name in admin kcm scheduler; do kubeconfig $name >"$RUN/$name.kubeconfig"; done
}

start() { # start NAME PROGRAM FLAGS...: in the background, its output in $RUN/NAME.log, its pid remembered
  local name=$1 program=$2; shift 2
  "$program" "$@" >>"$RUN/$name.log" 2>&1 &
  echo "$! $program" >>"$RUN/pids"
}

until_true() { # until_true WHAT COMMAND...: within a minute
  local what=$1; shift
  for _ in $(seq 240); do "$@" >/dev/null 2>&1 && return 0; sleep 0.25; done
  echo "$what: not within 60 s, see $RUN/*.log" >&2; down; exit 1
}

k() { kubectl --kubeconfig "$RUN/admin.kubeconfig" --request-timeout=5s "$@"; }

up() {
  mkdir -p "$RUN"; [ ! -s "$RUN/pids" ] || { echo "already up, or not ended by down: $RUN/pids" >&2; exit 1; }
  identities
  local members='' endpoints='' i
  for i in $(seq 0 $((ETCD_MEMBERS - 1))); do
    members+=,m$i=http://$here:$((ETCDPEER + 10 * i)); endpoints+=,http://$here:$((ETCDPORT + 10 * i))
  done
  for i in $(seq 0 $((ETCD_MEMBERS - 1))); do
    local client=http://$here:$((ETCDPORT + 10 * i)) peer=http://$here:$((ETCDPEER + 10 * i))
    start "etcd-$i" etcd --name "m$i" --data-dir "$RUN/etcd-data/m$i" --listen-client-urls "$client" --advertise-client-urls "$client" \
      --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" --initial-cluster "${members#,}" --log-outputs stderr
  done
  start kube-apiserver kube-apiserver --bind-address=$here --secure-port="$APIPORT" --advertise-address=192.0.2.1 --etcd-servers="${endpoints#,}" \
    --authorization-mode=Node,RBAC --allow-privileged=true --enable-bootstrap-token-auth=true --service-cluster-ip-range=$services \
    --client-ca-file="$pki/kubernetes-ca.crt" --tls-cert-file="$pki/apiserver.crt" --tls-private-key-file="$pki/apiserver.key" \
    --service-account-issuer=https://kubernetes.default.svc.cluster.local --service-account-key-file="$pki/sa.pub" --service-account-signing-key-file="$pki/sa.key" \
    --requestheader-client-ca-file="$pki/front-proxy-ca.crt" --requestheader-allowed-names=front-proxy-client --requestheader-username-headers=X-Remote-User \
    --requestheader-group-headers=X-Remote-Group --requestheader-extra-headers-prefix=X-Remote-Extra- \
    --proxy-client-cert-file="$pki/front-proxy.crt" --proxy-client-key-file="$pki/front-proxy.key" ${APISERVER_FLAGS:-}
  until_true kube-apiserver k get --raw /readyz
  start kcm kube-controller-manager --bind-address=$here --secure-port="$KCMPORT" --kubeconfig="$RUN/kcm.kubeconfig" \
    --authentication-kubeconfig="$RUN/kcm.kubeconfig" --authorization-kubeconfig="$RUN/kcm.kubeconfig" --use-service-account-credentials=true \
    --controllers='*,bootstrapsigner,tokencleaner' --service-cluster-ip-range=$services --root-ca-file="$pki/kubernetes-ca.crt" \
    --node-monitor-grace-period="${NODE_GRACE:-50s}" --kube-api-qps=5000 --kube-api-burst=10000 --service-account-private-key-file="$pki/sa.key" --cluster-signing-cert-file="$pki/kubernetes-ca.crt" --cluster-signing-key-file="$pki/kubernetes-ca.key" ${KCM_FLAGS:-}
  start scheduler kube-scheduler --bind-address=$here --secure-port="$SCHEDPORT" --kubeconfig="$RUN/scheduler.kubeconfig" \
    --authentication-kubeconfig="$RUN/scheduler.kubeconfig" --authorization-kubeconfig="$RUN/scheduler.kubeconfig" --kube-api-qps=5000 --kube-api-burst=10000 ${SCHEDULER_FLAGS:-}
  until_true kube-controller-manager k get serviceaccount -n default default
}

down() { # the newest first; by force what has not ended after ten seconds
  [ -s "$RUN/pids" ] || return 0
  local pid program
  while read -r pid program; do
    [ "$(cat "/proc/$pid/comm" 2>/dev/null)" = "${program:0:15}" ] || continue # it ended, and the number may be another's by now
    kill "$pid" 2>/dev/null || continue
    for _ in $(seq 100); do kill -0 "$pid" 2>/dev/null || continue 2; sleep 0.1; done
    kill -9 "$pid" 2>/dev/null || true
  done < <(tac "$RUN/pids")
  rm -f "$RUN/pids"
}

case ${1:-} in up) up ;; down) down ;; *) sed -n '3p' "$0" >&2; exit 2 ;; esac
