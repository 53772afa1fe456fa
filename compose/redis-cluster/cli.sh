# Runs redis-cli with the certificate of the nodes.
exec redis-cli --tls --cacert /etc/redis-tls/ca.crt --cert /etc/redis-tls/redis.crt --key /etc/redis-tls/redis.key "$@"
