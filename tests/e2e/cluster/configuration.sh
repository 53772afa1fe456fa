# Part of cluster.sh: writes the certificates, settings and commands of a cluster into DIR.

# certificate NAME SUBJECT [ALTERNATIVE_NAMES]
certificate() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj "$2" \
        -CA "$DIR/etc/ca.crt" -CAkey "$DIR/etc/ca.key" -keyout "$DIR/etc/$1.key" -out "$DIR/etc/$1.crt" \
        -addext basicConstraints=CA:FALSE -addext "subjectAltName=${3:-DNS:$1}" 2>/dev/null
}

write_credentials() {
    local etc=$DIR/etc
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj /CN=test-cluster \
        -keyout "$etc/ca.key" -out "$etc/ca.crt" 2>/dev/null
    certificate server /CN=server \
        "IP:$NODE_IP,IP:$API_IP,DNS:node,DNS:kubernetes,DNS:kubernetes.default,DNS:kubernetes.default.svc,DNS:kubernetes.default.svc.cluster.local"
    certificate admin /O=system:masters/CN=admin
    openssl genrsa -out "$etc/accounts.key" 2048 2>/dev/null

    cat >"$DIR/kubeconfig" <<END
apiVersion: v1
kind: Config
current-context: test
clusters: [{name: test, cluster: {server: "https://$NODE_HOST:6443", certificate-authority: "$etc/ca.crt"}}]
users: [{name: admin, user: {client-certificate: "$etc/admin.crt", client-key: "$etc/admin.key"}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
END
}

write_configuration() {
    local etc=$DIR/etc
    cat >"$etc/containerd.toml" <<END
version = 2
root = "/var/lib/containerd"
state = "/run/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "$PAUSE_IMAGE"
  # Without CAP_SYS_RESOURCE, no process can lower its OOM score.
  restrict_oom_score_adj = true
  disable_apparmor = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "$etc/cni"
END

    cat >"$etc/cni/10-pods.conflist" <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [
  {"type": "bridge", "bridge": "pods0", "isDefaultGateway": true, "hairpinMode": true,
   "ipam": {"type": "host-local", "subnet": "$POD_RANGE"}}]}
END

    cat >"$etc/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication: {x509: {clientCAFile: "$etc/ca.crt"}}
tlsCertFile: $etc/server.crt
tlsPrivateKeyFile: $etc/server.key
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
protectKernelDefaults: true
clusterDNS: [$DNS_IP]
clusterDomain: cluster.local
resolvConf: ""
volumePluginDir: /var/lib/kubelet/volume-plugins
# Mounted ConfigMaps and Secrets are updated this often. The default is a minute.
syncFrequency: 10s
# The disk is shared with the machine, and removed images cannot be pulled again.
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi, nodefs.available: 100Mi, imagefs.available: 100Mi}
END

    local cache="cache ${CLUSTER_DNS_CACHE:-30}"
    [ "${CLUSTER_DNS_CACHE:-30}" != 0 ] || cache=
    cat >"$etc/Corefile" <<END
# There is no upstream DNS server, so names outside the cluster do not resolve.
.:53 {
    bind $DNS_IP
    template ANY ANY {
        rcode NXDOMAIN
    }
}
cluster.local:53 in-addr.arpa:53 ip6.arpa:53 {
    bind $DNS_IP
    errors
    kubernetes cluster.local in-addr.arpa ip6.arpa {
        kubeconfig $DIR/kubeconfig test
        pods insecure
        ttl 30
    }
    $cache
    loadbalance
    reload 2s
}
END
}

write_commands() {
    cat >"$DIR/bin/inside" <<END
#!/bin/sh
exec nsenter --target "\$(cat "$DIR/pid")" --net env -u http_proxy -u https_proxy -u HTTP_PROXY -u HTTPS_PROXY "\$@"
END
    cat >"$DIR/bin/kubectl" <<END
#!/bin/sh
exec "$DIR/bin/inside" "$TOOLS/bin/kubectl" --kubeconfig "$DIR/kubeconfig" --cache-dir "$DIR/cache" "\$@"
END
    cat >"$DIR/bin/on-node" <<END
#!/bin/sh
exec "$HERE/delegate.sh" "$(first_cgroup)" nsenter --target "\$(cat "$DIR/pid")" --net --mount --pid --uts --ipc --cgroup "\$@"
END
    chmod +x "$DIR"/bin/*
}

# Prints a default StorageClass with a stock of local volumes. Each volume serves one claim, once.
volumes() {
    local number
    cat <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
END
    for number in $(seq $VOLUMES); do
        mkdir -p "$DIR/var-lib/volumes/$number"
        cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: local-$number}
spec:
  storageClassName: local
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /var/lib/volumes/$number}
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}
END
    done
}
