# Runs one of the nodes redis-0 to redis-5. Their names in DNS end with $NODE_DOMAIN, if that is set.

cli() {
    sh /etc/redis-cluster/cli.sh "$@"
}

# Prints the IP address of each node that is running.
addresses() {
    for number in 0 1 2 3 4 5; do
        getent hosts "redis-$number$NODE_DOMAIN" | awk '{ print $1; exit }'
    done
}

# Creates a cluster of three primaries and three replicas, unless this node is already in one.
create_cluster() {
    while cli cluster info | grep -q cluster_slots_assigned:0; do
        nodes=$(addresses | sed 's/$/:6379/')
        if [ "$(echo "$nodes" | wc -l)" -eq 6 ]; then
            cli --cluster create $nodes --cluster-replicas 1 --cluster-yes && return
        fi
        sleep 1
    done
}

# The nodes remember each other by address, and a container may get another address at each start.
find_lost_nodes() {
    nodes=$(cli cluster nodes)
    echo "$nodes" | grep -Eq 'fail|noaddr|disconnected' || return
    working=$(echo "$nodes" | grep -Ev 'myself|fail|noaddr|disconnected')
    # A node that meets itself during its promotion reads its own old message, and becomes a replica again.
    for address in $(addresses); do
        if [ "$address" != "$own_address" ] && ! echo "$working" | grep -Fq " $address:"; then
            cli cluster meet "$address" 6379 >/dev/null
        fi
    done
}

# A replica that hears of its primary's new address from a third node keeps replicating from the old one.
follow_primary() {
    source=$(cli info replication | tr -d '\r' | sed -n 's/^master_host://p')
    [ -n "$source" ] || return
    nodes=$(cli cluster nodes)
    primary=$(echo "$nodes" | awk '/myself/ { print $4 }')
    if echo "$nodes" | grep "^$primary " | grep -Ev 'fail|noaddr' | grep -Fqv " $source:"; then
        cli cluster replicate "$primary" >/dev/null
    fi
}

maintain_cluster() {
    until cli -e ping >/dev/null 2>&1; do sleep 0.2; done
    if [ "$(uname -n)" = redis-0 ]; then
        create_cluster
    fi
    while true; do
        find_lost_nodes
        follow_primary
        sleep 3
    done
}

# Without --cluster-announce-ip, a restarted node can keep giving clients the address that it had before.
own_address=$(getent hosts "$(uname -n)" | awk '{ print $1; exit }')

cd /var/tmp || exit 1
maintain_cluster &

# Protected mode is off because it refuses clients on other hosts. Every client needs a certificate instead.
exec redis-server --port 0 --tls-port 6379 --tls-cluster yes --tls-replication yes --protected-mode no \
    --tls-ca-cert-file /etc/redis-tls/ca.crt \
    --tls-cert-file /etc/redis-tls/redis.crt --tls-key-file /etc/redis-tls/redis.key \
    --cluster-enabled yes --cluster-node-timeout 3000 --repl-diskless-sync-delay 0 \
    --cluster-announce-ip "$own_address" --appendonly yes --save "" --maxmemory 48mb
