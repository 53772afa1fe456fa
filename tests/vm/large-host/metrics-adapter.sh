# A thousand series arrive over TCP, and one over UDP.

box adapter $(limits components/metrics-adapter/sidecar.yaml) metrics-adapter > adapter.log 2>&1 &
ready 9631
seq 1000 | sed 's/.*/shop.orders_&:3|c/' > lines
bash -c 'cat lines > /dev/tcp/127.0.0.1/9125; echo "shop.visits:4|c" > /dev/udp/127.0.0.1/9125'
count() { get http://127.0.0.1:9102/metrics | grep -c '^shop_'; }
for try in $(seq 60); do [ "$(count)" = 1001 ] && break; sleep 0.5; done
check 'all series' '^1001$' count
check healthcheck 'exit code 0' inside adapter metrics-adapter healthcheck
within_limits adapter
check stop 'exit code 0' stop adapter
