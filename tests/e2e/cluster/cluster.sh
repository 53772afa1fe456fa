#!/bin/bash
# A real Kubernetes cluster of one node, for tests. Run it as root, after `cargo xtask setup`.
#
#   cluster.sh up DIR              starts the cluster, and keeps all its files in DIR
#   cluster.sh load DIR IMAGE...   copies images from Docker into the cluster; NAME=IMAGE renames one
#   cluster.sh down DIR            kills all processes of the cluster, and removes its files
#   cluster.sh hold DIR            runs `up`, and then `down` when standard input ends or `up` fails
#
# After `up`, DIR/bin/kubectl talks to the cluster, and `DIR/bin/inside COMMAND` runs a command in
# the network of the node, where the addresses of pods and Services can be reached.
#
# The cluster has its own network, mount, PID, IPC, UTS and cgroup namespaces. Its network has no
# link to the machine's, so it uses no port of the machine and several clusters can run at once.
#
# CLUSTER_DNS_CACHE is the time for which CoreDNS caches names, in seconds. 0 turns the cache off [30].
# CLUSTER_IP_VERSION=6 gives the node, its pods and its Services only IPv6 addresses. nodes.sh needs IPv4.
set -euo pipefail

SELF=$(readlink -f "$0")
HERE=${SELF%/*}
TOOLS=${XDG_CACHE_HOME:-$HOME/.cache}/container-patterns/kubernetes
if [ "${CLUSTER_IP_VERSION:-4}" = 6 ]; then
    NODE_IP=fd00:200::1
    NODE_HOST="[$NODE_IP]"
    DNS_IP=fd00:200::10
    POD_RANGE=fd00:244::/64
    SERVICE_RANGE=fd00:96::/112
    API_IP=fd00:96::1
    IPTABLES=ip6tables
else
    NODE_IP=10.200.0.1
    NODE_HOST=$NODE_IP
    DNS_IP=10.200.0.10
    POD_RANGE=10.244.0.0/24
    SERVICE_RANGE=10.96.0.0/16
    API_IP=10.96.0.1
    IPTABLES=iptables
fi
VOLUMES=100
PAUSE_IMAGE=cluster.local/pause:1
TOOLS_IMAGE=cluster.local/tools:1
PATH=$PATH:/usr/sbin:/sbin

source "$HERE/configuration.sh"
source "$HERE/images.sh"
source "$HERE/node.sh"

fail() {
    echo "cluster.sh: $*" >&2
    exit 1
}

# wait_for SECONDS WHAT COMMAND...
wait_for() {
    local deadline=$((SECONDS + $1)) what=$2 ended
    shift 2
    until "$@" >/dev/null 2>&1; do
        if [ -s "$DIR/ended" ]; then
            ended=$(head -n 1 "$DIR/ended")
            fail "$ended has ended: $(tail -n 3 "$DIR/logs/$ended.log")"
        fi
        ((SECONDS < deadline)) || fail "timed out waiting for $what"
        sleep 0.5
    done
}

# Succeeds if DIR/pid names the first process of this cluster, and the PID has not been reused.
is_running() {
    [ -s "$DIR/pid" ] && tr '\0' ' ' 2>/dev/null <"/proc/$(cat "$DIR/pid")/cmdline" | grep -qF " node $DIR "
}

check_before_start() {
    local program
    for program in "$TOOLS"/bin/{kube-apiserver,kubelet,kubectl,etcd,coredns} /usr/lib/cni/bridge \
        busybox cc conntrack containerd ctr ip iptables openssl redis-cli redis-server runc unshare; do
        command -v "$program" >/dev/null || fail "${program##*/} is missing; \`cargo xtask setup\` installs it or says how"
    done
    [ -d /proc/sys/net/bridge ] || fail "a kernel module is missing; run \`modprobe br_netfilter\`"
    [ -z "$(ls -A "$DIR" 2>/dev/null)" ] || fail "$DIR is not empty; if it holds a cluster, run \`down\` first"
    case $DIR/ in /run/* | /var/lib/* | /var/log/*) fail "DIR must not be below /run, /var/lib or /var/log" ;; esac
}

start_cluster() {
    local kubectl=$DIR/bin/kubectl
    mkdir -p "$DIR"/{bin,etc/cni,logs,var-lib,var-log}
    chmod 700 "$DIR"
    create_cgroups
    write_credentials
    write_configuration
    write_commands
    build_pause_image
    build_tools_image

    { setsid "$SELF" enter "$DIR" || echo node >>"$DIR/ended"; } </dev/null >"$DIR/logs/node.log" 2>&1 &
    wait_for 60 "the node's first process" is_running
    wait_for 180 "the API server" "$kubectl" get --raw /readyz
    volumes | "$kubectl" create -f - >/dev/null
    wait_for 180 "the kubelet" "$kubectl" wait --for=condition=Ready node/node --timeout=5s
    wait_for 60 "the default service account" "$kubectl" get serviceaccount default
    wait_for 60 "kube-proxy" sh -c "'$DIR/bin/inside' $IPTABLES -t nat -S KUBE-SERVICES | grep -q $API_IP"
    wait_for 60 "kubectl proxy" grep -q 'Starting to serve' "$DIR/logs/api-proxy.log"
    echo "The cluster is ready after $SECONDS s. Use it with $kubectl"
}

up() {
    check_before_start
    start_cluster
}

# A pipe closes however its writer exits, so the cluster does not outlive a caller that is killed.
hold() {
    check_before_start
    trap down EXIT
    start_cluster
    cat >/dev/null
}

load() {
    is_running || fail "no cluster is running in $DIR"
    local image
    for image; do
        load_image "${image%%=*}" "${image#*=}"
    done
}

down() {
    [ -e "$DIR/cgroups" ] || fail "$DIR does not hold a cluster"
    if is_running; then
        kill -KILL "$(cat "$DIR/pid")"
    fi
    # A cgroup can be removed only after its last process has exited.
    local deadline=$((SECONDS + 60))
    until remove_cgroups 2>/dev/null; do
        ((SECONDS < deadline)) || fail "timed out waiting for the processes of the cluster in $DIR to end"
        sleep 0.2
    done
    wait
    rm -rf --one-file-system "$DIR"
}

case ${1:-}:$# in
    up:2 | down:2 | hold:2 | enter:2 | node:2 | load:[3-9] | load:??) ;;
    *) fail "usage: cluster.sh up DIR | load DIR IMAGE... | down DIR | hold DIR" ;;
esac
[ "$(id -u)" = 0 ] || fail "only root can start a node"
DIR=$(readlink -m "$2")
"$1" "${@:3}"
