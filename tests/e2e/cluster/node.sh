# Part of cluster.sh: isolates the node from the machine, and starts the programs of Kubernetes in it.

# Makes a cgroup below the caller's in each hierarchy, so that the caller's limits still apply.
# Writes one line for each to DIR/cgroups: the type, the mount options, the mount point, the directory.
create_cgroups() {
    local name=cluster-$(printf %s "$DIR" | sha256sum | cut -c 1-10)
    local type options point own directory
    findmnt -rn -t cgroup,cgroup2 -o FSTYPE,FS-OPTIONS,TARGET | while read -r type options point; do
        options=${options#rw}
        options=${options#,}
        [ "$type" = cgroup ] || options=
        own=$(awk -F : -v want="$options" '$2 == want { print $3 }' /proc/self/cgroup)
        # With only cgroup v2, the caller's cgroup has processes, so its children get no controllers.
        [ "$point" != /sys/fs/cgroup ] || own=
        directory=$point${own%/}/$name
        mkdir -p "$directory"
        if [ "$options" = cpuset ]; then
            cat "$directory/../cpuset.cpus" >"$directory/cpuset.cpus"
            cat "$directory/../cpuset.mems" >"$directory/cpuset.mems"
        fi
        echo "$type ${options:-rw} $point $directory"
    done >"$DIR/cgroups"
}

# With cgroup v2, this is the only cgroup of the node.
first_cgroup() {
    awk 'NR == 1 { print $4 }' "$DIR/cgroups"
}

remove_cgroups() {
    local directory
    while read -r _ _ _ directory; do
        [ ! -d "$directory" ] || find "$directory" -depth -type d -exec rmdir {} + || return 1
    done <"$DIR/cgroups"
}

# Enters the cgroups and the new namespaces, and becomes the parent of the node's first process.
enter() {
    local directory
    while read -r _ _ _ directory; do
        echo $$ >"$directory/cgroup.procs"
    done <"$DIR/cgroups"
    exec unshare --cgroup "$HERE/delegate.sh" "$(first_cgroup)" \
        unshare --net --mount --pid --ipc --uts --fork --kill-child --propagation private "$SELF" node "$DIR"
}

# start NAME COMMAND...
start() {
    local name=$1
    shift
    { "$@" >"$DIR/logs/$name.log" 2>&1 || echo "$name" >>"$DIR/ended"; } &
}

# The settings belong to the node's network namespace.
create_network() {
    ip link set lo up
    ip link add node0 type bridge
    ip link set node0 up
    # A Service's address needs a route before iptables can rewrite it. The bridge of that route leads nowhere.
    if [ "$IPTABLES" = ip6tables ]; then
        # Detecting duplicates would delay the first packets of each pod.
        echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad
        ip address add $NODE_IP/64 dev node0 nodad
        ip address add $DNS_IP/64 dev node0 nodad preferred_lft 0
        ip -6 route add default dev node0
        echo 1 >/proc/sys/net/ipv6/conf/all/forwarding
    else
        ip address add $NODE_IP/24 dev node0
        ip address add $DNS_IP/24 dev node0
        ip route add default dev node0
        echo 1 >/proc/sys/net/ipv4/ip_forward
    fi
    echo 1 >/proc/sys/net/bridge/bridge-nf-call-$IPTABLES
}

# PID 1 of the node. When it exits, the kernel kills all other processes and removes their mounts.
node() {
    [ $$ = 1 ] || fail "the command \`node\` is only for use by \`up\`"
    # /proc is still the host's here, so it shows the PID as the host sees it.
    local pid type options point
    read -r pid _ </proc/self/stat
    echo "$pid" >"$DIR/pid"
    unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
    export PATH=$TOOLS/bin:$PATH
    hostname node

    mount -t proc proc /proc
    mount -t sysfs sysfs /sys
    mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
    while read -r type options point _; do
        mkdir -p "$point"
        mount -t "$type" -o "$options" "$type" "$point"
    done <"$DIR/cgroups"
    # The kubelet insists on these values, which belong to the whole machine. So the node gets
    # ordinary files in their place, and the machine's settings stay as they are.
    local setting
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        point=${setting%=*}
        echo "${setting#*=}" >"$DIR/etc/sysctl-${point##*/}"
        mount --bind "$DIR/etc/sysctl-${point##*/}" "/proc/sys/$point"
    done
    # The paths of the kubelet and of containerd are the usual ones, but only the node sees them.
    mount -t tmpfs -o mode=755 tmpfs /run
    mount --bind "$DIR/var-lib" /var/lib
    mount --bind "$DIR/var-log" /var/log
    mount --make-rshared /

    create_network

    local etc=$DIR/etc config=--kubeconfig=$DIR/kubeconfig
    start containerd containerd --config "$etc/containerd.toml"
    start etcd etcd --data-dir /run/etcd --listen-client-urls http://127.0.0.1:2379 \
        --advertise-client-urls http://127.0.0.1:2379 --listen-peer-urls http://127.0.0.1:2380
    # The cache of the API server needs progress reports, which etcd 3.4.16 does not give reliably.
    start apiserver kube-apiserver --etcd-servers=http://127.0.0.1:2379 \
        --advertise-address=$NODE_IP --bind-address=$NODE_IP --service-cluster-ip-range=$SERVICE_RANGE \
        --tls-cert-file="$etc/server.crt" --tls-private-key-file="$etc/server.key" --client-ca-file="$etc/ca.crt" \
        --kubelet-client-certificate="$etc/admin.crt" --kubelet-client-key="$etc/admin.key" \
        --kubelet-preferred-address-types=InternalIP --authorization-mode=RBAC --allow-privileged --watch-cache=false \
        --feature-gates=MutatingAdmissionPolicy=true --runtime-config=admissionregistration.k8s.io/v1beta1=true \
        --service-account-issuer=https://kubernetes.default.svc.cluster.local \
        --service-account-key-file="$etc/accounts.key" --service-account-signing-key-file="$etc/accounts.key"

    wait_for 60 containerd ctr version
    ctr -n k8s.io images import "$DIR/images/pause.tar"
    ctr -n k8s.io images import "$DIR/images/tools.tar"
    wait_for 180 "the API server" kubectl "$config" get --raw /readyz

    start controller-manager kube-controller-manager "$config" --leader-elect=false --secure-port=0 \
        --service-account-private-key-file="$etc/accounts.key" --root-ca-file="$etc/ca.crt" \
        --flex-volume-plugin-dir=/var/lib/kubelet/volume-plugins
    start scheduler kube-scheduler "$config" --leader-elect=false --secure-port=0
    start kubelet kubelet "$config" --config="$etc/kubelet.yaml" --node-ip=$NODE_IP
    # The size of the conntrack table belongs to the whole machine, so kube-proxy must leave it.
    start proxy kube-proxy "$config" --cluster-cidr=$POD_RANGE --conntrack-max-per-core=0 --oom-score-adj=0
    start coredns coredns -conf "$etc/Corefile"
    # Tests query the API server through this proxy, because each run of kubectl costs a lot of CPU time.
    start api-proxy kubectl "$config" proxy --port=8001

    # As the first process, the shell also reaps the orphans of the node.
    while :; do sleep 3600 & wait $! || true; done
}
