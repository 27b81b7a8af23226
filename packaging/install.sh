#!/bin/sh
# Installs Reckon from a release, and starts or joins a server or an agent under systemd.
set -eu

usage() {
    cat >&2 <<END
usage: install.sh RELEASE                    a new cluster: a server and an agent on this machine
       install.sh RELEASE server FLAG...     the flags of 'reckon server', with --init or --join
       install.sh RELEASE agent [FLAG...]    the flags of 'reckon agent'; by default it joins this machine's server
       install.sh RELEASE program            install, and start nothing

RELEASE is an https URL or a directory with SHA256SUMS and the packages. The flags are saved in /etc/reckon.
RECKON_TOKEN stands for --token. RECKON_PACKAGE=tarball avoids apt. RECKON_WAIT is the time-out of a start (300 seconds).
END
    exit 2
}

fail() {
    echo "install.sh: $*" >&2
    exit 1
}

fetch() {
    case $release in
    https://*) curl --fail --silent --show-error --location --proto '=https' --retry 3 --output "$work/$1" "$release/$1" ;;
    *://*) fail "$release is not an https URL, so its checksums would prove nothing" ;;
    *) cp "$release/$1" "$work/$1" ;;
    esac || fail "failed to get $1 from $release"
}

# Sets $package and $version.
download() {
    machine=$(uname -m)
    case $machine in
    x86_64) architecture=amd64 ;;
    aarch64) architecture=arm64 ;;
    *) fail "there is no package for $machine; Reckon needs 64-bit x86 or Arm" ;;
    esac
    pattern="reckon-\([0-9][-0-9A-Za-z.]*\)-linux-$machine\.tar\.gz"
    if [ "${RECKON_PACKAGE:-}" != tarball ] && command -v apt-get >/dev/null; then
        pattern="reckon_\([0-9][-0-9A-Za-z.]*\)_$architecture\.deb"
    fi
    fetch SHA256SUMS
    tr -d '\r' <"$work/SHA256SUMS" | grep "^[0-9a-f]\{64\} [ *]$pattern\$" >"$work/sum" || fail "SHA256SUMS names no package for $machine"
    [ "$(wc -l <"$work/sum")" = 1 ] || fail "SHA256SUMS names several versions for $machine; keep one"
    package=$(cut -c 67- "$work/sum")
    version=$(echo "$package" | sed "s/$pattern/\1/")
    fetch "$package"
    (cd "$work" && sha256sum -c sum >/dev/null 2>&1) || fail "$package does not match its checksum; nothing was installed"
}

install_package() {
    for program in /usr/bin/reckon /usr/local/bin/reckon; do
        [ -e "${program%/bin/*}/lib/systemd/system/reckon-server.service" ] || continue
        [ "$("$program" --version | cut -d ' ' -f 2)" = "$version" ] || fail "another version is installed; follow operate/upgrade.md of the manual"
        echo "Reckon $version is already installed."
        return
    done
    case $package in
    *.deb)
        apt-get update -qq || echo "install.sh: failed to update apt's lists; continuing with the present ones" >&2
        DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends -o APT::Sandbox::User=root "$work/$package" </dev/null
        ;;
    *) tar -C "$work" -xzf "$work/$package" && "$work/${package%.tar.gz}/install" ;;
    esac
}

# prepare ROLE FLAG...: writes the settings to $work/ROLE, as lines of a key and a TOML value, and the token beside them.
prepare() {
    role=$1 token=${RECKON_TOKEN:-}
    shift
    [ -d /run/systemd/system ] || fail "systemd is not running; use 'install.sh RELEASE program', and start 'reckon $role' yourself"
    if systemctl --quiet is-enabled "reckon-$role" 2>/dev/null || systemctl --quiet is-active "reckon-$role"; then
        fail "the $role is already set up; edit /etc/reckon/$role.toml and restart reckon-$role"
    fi
    : >"$work/$role"
    while [ $# -gt 0 ]; do
        case $1 in
        --*=*) key=${1%%=*} value=${1#*=} ;;
        --*)
            key=$1 value=true
            case ${2---} in --*) ;; *) value=$2 && shift ;; esac
            ;;
        *) fail "expected a flag such as --name, and found '$1'" ;;
        esac
        shift
        key=${key#--}
        case $key in '' | *[!a-z0-9-]*) fail "'--$key' is not a flag" ;; esac
        case $value in *[[:cntrl:]]*) fail "the value of --$key has a line break or another control character" ;; esac
        case $key:$value in
        token:*) token=$value ;;
        token-file:*) token=$(cat "$value") ;;
        *:true | *:false) echo "$key $value" ;;
        *) printf '%s "%s"\n' "$key" "$(printf %s "$value" | sed 's/["\\]/\\&/g')" ;;
        esac >>"$work/$role"
    done
    if [ -n "$token" ]; then
        printf '%s\n' "$token" >"$work/$role-token"
        echo "token-file \"/etc/reckon/$role-token\"" >>"$work/$role"
    fi
}

# Replaces what an earlier attempt has written, and the settings with the same keys. A repeated key becomes a list.
configure() {
    awk -v settings="$work/$1" '
        FILENAME == settings { if (count[$1]++) values[$1] = values[$1] ", "; else keys[++n] = $1; values[$1] = values[$1] substr($0, length($1) + 2); next }
        /# install.sh$/ { next }
        { split($0, words, / *=/); print (words[1] in count ? "#" : "") $0 }
        END { for (i = 1; i <= n; i++) printf (count[keys[i]] > 1 ? "%s = [%s] # install.sh\n" : "%s = %s # install.sh\n"), keys[i], values[keys[i]] }
    ' "$work/$1" "/etc/reckon/$1.toml" >"$work/$1.toml"
    [ ! -e "$work/$1-token" ] || install -m 600 "$work/$1-token" /etc/reckon
    install -m 600 "$work/$1.toml" /etc/reckon
}

# The server writes its kubeconfig shortly after it is ready.
join_local_server() {
    [ "${1:-}" = new ] || [ -e "$KUBECONFIG" ] || fail "this machine has no server; give --server and --token"
    tries=30
    until [ -s "$KUBECONFIG" ] || [ $((tries -= 1)) = 0 ]; do sleep 1; done
    [ -e "$work/agent-token" ] || echo 'token-file "/etc/reckon/agent-token"' >>"$work/agent"
    reckon token create agent --ttl 1h >"$work/agent-token" 2>"$work/error" || fail "failed to create a token: $(cat "$work/error")"
    echo "server \"$(grep -o 'https://[^" ]*' "$KUBECONFIG" | head -n 1)\"" >>"$work/agent"
}

start() {
    configure "$1"
    if ! timeout "${RECKON_WAIT:-300}" systemctl start "reckon-$1"; then
        systemctl stop "reckon-$1"
        journalctl --unit "reckon-$1" --lines 15 --output cat --no-pager >&2
        fail "the $1 did not start, and is stopped; correct the cause above, and run 'install.sh RELEASE $1 FLAG...'"
    fi
    systemctl --quiet enable "reckon-$1"
    echo "The $1 is running. Its settings are in /etc/reckon/$1.toml."
}

# A script that is piped into a shell and cut short then does nothing.
main() {
    case ${1:--} in -*) usage ;; esac
    release=${1%/} mode=${2:-cluster}
    case $mode:$# in cluster:1 | program:2 | agent:*) ;; server:2) usage ;; server:*) ;; *) usage ;; esac
    [ "$(id -u)" = 0 ] || fail "run this as root"
    export KUBECONFIG=/var/lib/reckon/admin.kubeconfig PATH="$PATH:/usr/local/bin"
    work=$(mktemp -d -p /var/tmp)
    trap 'rm -rf "$work"' EXIT
    shift
    case $mode in
    cluster) prepare server --init && prepare agent ;;
    server | agent) prepare "$@" ;;
    esac
    download
    install_package
    [ ! -e "$work/server" ] || start server
    if [ -e "$work/agent" ]; then
        grep -q '^server ' "$work/agent" || join_local_server "$([ "$mode" != cluster ] || echo new)"
        start agent
    fi
    [ ! -e "$work/server" ] || echo "Next: export KUBECONFIG=$KUBECONFIG, run 'reckon status', and set up backups."
}

main "$@"
