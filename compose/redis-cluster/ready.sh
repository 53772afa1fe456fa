# Succeeds if the cluster works, and this node is a primary with slots or a replica with a copy of its primary.
state=$(printf 'cluster info\ncluster nodes\ninfo replication\n' | sh /etc/redis-cluster/cli.sh)
echo "$state" | grep -q cluster_state:ok && echo "$state" | grep -Eq 'myself.* connected [0-9]|master_link_status:up'
