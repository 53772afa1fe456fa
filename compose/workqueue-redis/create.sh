# Bootstraps a cluster of the six Redis servers on their first start, and waits until the cluster works.
set -e

replicas_with_a_copy() {
    for number in 0 1 2 3 4 5; do
        redis-cli -h "redis-$number" info replication
    done | grep -c master_link_status:up
}

if redis-cli -h redis-0 cluster info | grep -q 'cluster_slots_assigned:0'; then
    nodes=
    for number in 0 1 2 3 4 5; do
        address=$(getent hosts "redis-$number" | cut -d ' ' -f 1)
        nodes="$nodes $address:6379"
    done
    redis-cli --cluster create $nodes --cluster-replicas 1 --cluster-yes
    # A replica that has not finished its initial sync does not take over from a failed primary.
    until [ "$(replicas_with_a_copy)" -eq 3 ]; do sleep 0.2; done
fi
until redis-cli -h redis-0 cluster info | grep -q cluster_state:ok; do sleep 0.2; done
