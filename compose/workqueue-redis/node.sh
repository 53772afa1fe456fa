# Runs a node of the Redis Cluster.
#
# The nodes remember each other by address, and a container may get another address at each start. So a node that has
# been in the cluster before introduces itself to those that are running.
introduce() {
    # A node that meets itself during its promotion reads its own old message, and becomes a replica again.
    for number in 0 1 2 3 4 5; do
        address=$(getent hosts "redis-$number" | cut -d ' ' -f 1)
        if [ -n "$address" ] && [ "$address" != "$own_address" ]; then
            redis-cli cluster meet "$address" 6379 >/dev/null
        fi
    done
}

# A replica that hears of its primary's new address from a third node keeps replicating from the old one.
follow_primary() {
    source=$(redis-cli info replication | tr -d '\r' | sed -n 's/^master_host://p')
    [ -n "$source" ] || return
    nodes=$(redis-cli cluster nodes)
    primary=$(echo "$nodes" | awk '/myself/ { print $4 }')
    if echo "$nodes" | grep "^$primary " | grep -Ev 'fail|noaddr' | grep -Fqv " $source:"; then
        redis-cli cluster replicate "$primary" >/dev/null
    fi
}

maintain_cluster() {
    until redis-cli -e ping >/dev/null 2>&1; do sleep 0.2; done
    if grep -qs slave nodes.conf; then
        introduce
    fi
    while true; do
        follow_primary
        sleep 3
    done
}

# Without --cluster-announce-ip, a restarted node can keep giving clients the address that it had before.
own_address=$(getent hosts "$(uname -n)" | cut -d ' ' -f 1)

cd /var/tmp || exit 1
maintain_cluster &
exec redis-server --cluster-enabled yes --cluster-node-timeout 3000 --repl-diskless-sync-delay 0 \
    --cluster-announce-ip "$own_address" --appendonly yes --save "" --protected-mode no
