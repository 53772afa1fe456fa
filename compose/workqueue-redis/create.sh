# Makes a cluster of the six Redis servers at their first start, and waits until the cluster works.
set -e
if redis-cli -h redis-0 cluster info | grep -q 'cluster_slots_assigned:0'; then
    nodes=
    for number in 0 1 2 3 4 5; do
        address=$(getent hosts "redis-$number" | cut -d ' ' -f 1)
        nodes="$nodes $address:6379"
    done
    redis-cli --cluster create $nodes --cluster-replicas 1 --cluster-yes
fi
until redis-cli -h redis-0 cluster info | grep -q cluster_state:ok; do sleep 0.2; done
