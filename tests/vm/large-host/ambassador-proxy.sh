# Several clients write to two shards at once.

for port in 7001 7002; do redis-server --bind 127.0.0.1 --port $port --save '' > $port.log & done
echo 'db: {listen: "127.0.0.1:6379", redis: true, hash: murmur, servers: ["127.0.0.1:7001:1 first", "127.0.0.1:7002:1 second"]}' > pool.yml
for port in 7001 7002; do for try in $(seq 60); do redis-cli -p $port PING > /dev/null 2>&1 && break; sleep 1; done; done
box proxy $(limits components/ambassador-proxy/sidecar.yaml) ambassador-proxy -c pool.yml > proxy.log 2>&1 &
ready 9621
seq 16 | xargs -P 16 -I N sh -c 'redis-cli MSET $(seq N00 N99) > /dev/null'
check 'the shards have all keys' '^800$' sh -c 'echo $(($(redis-cli -p 7001 DBSIZE) + $(redis-cli -p 7002 DBSIZE)))'
check healthcheck 'exit code 0' inside proxy ambassador-proxy healthcheck
within_limits proxy
check stop 'exit code 0' stop proxy
for port in 7001 7002; do redis-cli -p $port SHUTDOWN NOSAVE; done
