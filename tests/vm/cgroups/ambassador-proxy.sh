# Checks ambassador-proxy: requests, and a memory budget that follows the limit.

for port in 7001 7002; do redis-server --bind 127.0.0.1 --port $port --save '' > $port.log & done
echo 'db: {listen: "127.0.0.1:6379", redis: true, hash: murmur, servers: ["127.0.0.1:7001:1 first", "127.0.0.1:7002:1 second"]}' > pool.yml
box proxy 256M 100 64 ambassador-proxy -c pool.yml > proxy.log 2>&1 &
ready 9621
for port in 7001 7002; do for try in $(seq 30); do redis-cli -p $port PING > /dev/null 2>&1 && break; sleep 1; done; done
check MSET OK redis-cli MSET apple red banana yellow cherry red
check MGET yellow redis-cli MGET apple banana cherry
inside proxy ambassador-proxy ctl config > config.txt
check 'memory-max follows the limit' '(64 ?M|67108864)' grep memory-max config.txt
manage proxy ambassador-proxy
for port in 7001 7002; do redis-cli -p $port SHUTDOWN NOSAVE; done
