#!/bin/bash
# Adds further nodes to a cluster that `cluster.sh up DIR` has started. Run it as root.
#
#   nodes.sh start DIR N           starts the node "nodeN" (N is 2 to 9), also again after `kill`
#   nodes.sh load DIR N IMAGE...   copies images from Docker to that node
#   nodes.sh kill DIR N            kills all processes of the node at once, as a power failure does
#   nodes.sh cut DIR N             disconnects the node; its pods keep running
#   nodes.sh heal DIR N            connects the node again
#
# DIR/bin/on-nodeN runs a command on that node. The first node, "node", keeps the control plane and CoreDNS.
# Each further node has its own namespaces inside those of the first one, so `cluster.sh down DIR` ends it too.
# All nodes see the same persistent volumes, as with network storage. Tested with cgroup v1 only.
set -euo pipefail

SELF=$(readlink -f "$0")
TOOLS=${XDG_CACHE_HOME:-$HOME/.cache}/container-patterns/kubernetes
PATH=$TOOLS/bin:$PATH:/usr/sbin:/sbin

fail() {
    echo "nodes.sh: $*" >&2
    exit 1
}

# wait_for SECONDS WHAT COMMAND...
wait_for() {
    local deadline=$((SECONDS + $1)) what=$2
    shift 2
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || fail "timed out waiting for $what; see $HOME_DIR/logs"
        sleep 0.5
    done
}

do_start() {
    [ ! -e "$HOME_DIR/pid" ] || fail "$NAME is running"
    mkdir -p "$HOME_DIR"/{cni,logs,var-lib/volumes,var-log}
    sed "s|$DIR/etc/cni|$HOME_DIR/cni|" "$DIR/etc/containerd.toml" >"$HOME_DIR/containerd.toml"
    sed "s|10.244.0.0/24|$POD_RANGE|" "$DIR/etc/cni/10-pods.conflist" >"$HOME_DIR/cni/10-pods.conflist"
    cat >"$DIR/bin/on-$NAME" <<END
#!/bin/sh
exec "$DIR/bin/on-node" nsenter --target "\$(cat "$HOME_DIR/pid")" --net --mount --pid --uts --ipc --cgroup "\$@"
END
    chmod +x "$DIR/bin/on-$NAME"

    "$DIR/bin/on-node" setsid --fork "$SELF" enter "$DIR" "$NUMBER" </dev/null >"$HOME_DIR/logs/node.log" 2>&1
    wait_for 60 "the first process of $NAME" test -s "$HOME_DIR/pid"
    "$DIR/bin/on-node" ip link add "$NAME" type veth peer name eth0 netns "$(cat "$HOME_DIR/pid")"
    "$DIR/bin/inside" ip link set "$NAME" master node0 up
    "$DIR/bin/inside" ip route replace "$POD_RANGE" via "$NODE_IP"
    wait_for 180 kube-proxy sh -c "'$DIR/bin/on-$NAME' iptables -t nat -S KUBE-SERVICES | grep -q 10.96.0.1"
    wait_for 180 "the kubelet" "$DIR/bin/kubectl" wait --for=condition=Ready "node/$NAME" --timeout=5s
    echo "$NAME is ready after $SECONDS s"
}

# Runs on the first node: enters cgroups and namespaces for the new node.
do_enter() {
    local options point
    # With cgroup v2, no process can enter the cgroup of a killed node, because it passes controllers to its children.
    if [ -e "/sys/fs/cgroup/$NAME/cgroup.subtree_control" ]; then
        wait_for 50 "the processes of the killed $NAME to exit" find "/sys/fs/cgroup/$NAME" -depth -type d -exec rmdir {} +
    fi
    while read -r _ options point _; do
        mkdir -p "$point/$NAME"
        if [ "$options" = cpuset ]; then
            cat "$point/cpuset.cpus" >"$point/$NAME/cpuset.cpus"
            cat "$point/cpuset.mems" >"$point/$NAME/cpuset.mems"
        fi
        echo $$ >"$point/$NAME/cgroup.procs"
    done <"$DIR/cgroups"
    exec unshare --cgroup "${SELF%/*}/delegate.sh" "/sys/fs/cgroup/$NAME" \
        unshare --net --mount --pid --ipc --uts --fork --kill-child --propagation private "$SELF" node "$DIR" "$NUMBER"
}

# The first process of the new node.
do_node() {
    [ $$ = 1 ] || fail "the command \`node\` is only for use by \`start\`"
    # /proc is still that of the first node, so this is the process id as the first node sees it.
    local pid type options point other
    read -r pid _ </proc/self/stat
    echo "$pid" >"$HOME_DIR/pid"
    unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
    hostname "$NAME"

    umount --recursive --lazy /sys/fs/cgroup /run /var/lib 2>/dev/null || true
    mount -t proc proc /proc
    mount -t sysfs sysfs /sys
    mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
    while read -r type options point _; do
        mkdir -p "$point"
        mount -t "$type" -o "$options" "$type" "$point"
    done <"$DIR/cgroups"
    # As on the first node, the kubelet sees ordinary files in place of the settings of the whole machine.
    for point in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops \
        kernel/keys/root_maxkeys kernel/keys/root_maxbytes; do
        mount --bind "$DIR/etc/sysctl-${point##*/}" "/proc/sys/$point"
    done
    mount -t tmpfs -o mode=755 tmpfs /run
    mount --bind "$HOME_DIR/var-lib" /var/lib
    mount --bind "$DIR/var-lib/volumes" /var/lib/volumes
    mount --bind "$HOME_DIR/var-log" /var/log
    mount --make-rshared /

    wait_for 60 "the link to the first node" ip link show eth0
    ip link set lo up
    ip link set eth0 address "02:00:00:00:00:0$NUMBER" up
    ip address add "$NODE_IP/24" dev eth0
    ip route add default via 10.200.0.1
    for other in {2..9}; do
        [ "$other" = "$NUMBER" ] || ip route add "10.244.$other.0/24" via "10.200.0.$other"
    done
    echo 1 >/proc/sys/net/ipv4/ip_forward
    echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables

    local config=--kubeconfig=$DIR/kubeconfig logs=$HOME_DIR/logs
    containerd --config "$HOME_DIR/containerd.toml" >"$logs/containerd.log" 2>&1 &
    wait_for 60 containerd ctr version
    ctr -n k8s.io images import "$DIR/images/pause.tar"
    ctr -n k8s.io images import "$DIR/images/tools.tar"
    kubelet "$config" --config="$DIR/etc/kubelet.yaml" --node-ip="$NODE_IP" --node-labels=role=worker >"$logs/kubelet.log" 2>&1 &
    kube-proxy "$config" --cluster-cidr="$POD_RANGE" --conntrack-max-per-core=0 --oom-score-adj=0 \
        >"$logs/proxy.log" 2>&1 &

    # As the first process, the shell also reaps the orphans of the node.
    while :; do sleep 3600 & wait $! || true; done
}

do_load() {
    docker save "$@" | "$DIR/bin/on-$NAME" ctr -n k8s.io images import - >/dev/null
}

do_kill() {
    # The link goes first, so that no peer sees its connections being closed.
    "$DIR/bin/inside" ip link delete "$NAME"
    "$DIR/bin/on-node" sh -c "kill -KILL $(cat "$HOME_DIR/pid")"
    rm "$HOME_DIR/pid"
}

do_cut() {
    "$DIR/bin/inside" ip link set "$NAME" nomaster
    "$DIR/bin/inside" ip link set "$NAME" down
}

do_heal() {
    "$DIR/bin/inside" ip link set "$NAME" master node0 up
}

case ${1:-}:${3:-} in
    start:[2-9] | load:[2-9] | kill:[2-9] | cut:[2-9] | heal:[2-9] | enter:[2-9] | node:[2-9]) ;;
    *) fail "usage: nodes.sh start|kill|cut|heal DIR N | load DIR N IMAGE..." ;;
esac
DIR=$(readlink -m "$2")
[ -e "$DIR/cgroups" ] || fail "$DIR does not hold a cluster; run \`cluster.sh up\` first"
NUMBER=$3
NAME=node$NUMBER
HOME_DIR=$DIR/$NAME
NODE_IP=10.200.0.$NUMBER
POD_RANGE=10.244.$NUMBER.0/24
"do_$1" "${@:4}"
