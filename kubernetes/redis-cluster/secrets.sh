# Usage: secrets.sh [OPTIONS OF KUBECTL]
#
# Makes new certificates, and stores them in the Secrets `redis-tls` and `ambassador-proxy`. Fails if these exist.
set -e
folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT
sh "$(dirname "$0")/../../compose/redis-cluster/certificates.sh" "$folder"

kubectl "$@" create secret generic redis-tls \
    --from-file "$folder/ca.crt" --from-file "$folder/redis.crt" --from-file "$folder/redis.key"
kubectl "$@" create secret generic ambassador-proxy \
    --from-file "$folder/ca.crt" --from-file "$folder/proxy.crt" --from-file "$folder/proxy.key"
