# Usage: secrets.sh [OPTIONS OF KUBECTL]
#
# Generates certificates, and stores them in the Secrets `redis-tls` and `ambassador-proxy`. Fails if these exist.
set -e
directory=$(mktemp -d)
trap 'rm -r "$directory"' EXIT
sh "$(dirname "$0")/../../compose/redis-cluster/certificates.sh" "$directory"

kubectl "$@" create secret generic redis-tls \
    --from-file "$directory/ca.crt" --from-file "$directory/redis.crt" --from-file "$directory/redis.key"
kubectl "$@" create secret generic ambassador-proxy \
    --from-file "$directory/ca.crt" --from-file "$directory/proxy.crt" --from-file "$directory/proxy.key"
