# A web server has three sidecars, and one of the proxy's two Redis servers is down.
redis-server --bind redis-0 --protected-mode no --save '' &
until redis-cli -h redis-0 ping; do sleep 0.1; done
cat > nutcracker.yml <<END
cache: {listen: "127.0.0.1:6379", redis: true, hash: murmur, servers: ["redis-0:6379:1", "redis-1:6379:1"]}
END
cat > log-sidecar.yml <<END
logs: [{stream: web, path: "/var/log/shop.log*"}]
store: {url: "file:///var/backups/logs"}
END
touch /var/log/shop.log
ambassador-proxy -c nutcracker.yml &
log-sidecar --config log-sidecar.yml &
metrics-adapter --statsd-listen :8125 &
container-init --admin-addr "$PAGE" --ready http://localhost:8000/ -- python3 -m http.server 2>> /var/log/shop.log &
while sleep 1; do
    echo 'orders:1|c' > /dev/udp/127.0.0.1/8125
    curl -s localhost:9102/metrics > /dev/null || true
done
