# Checks metrics-adapter: statsd lines over UDP and TCP.

box adapter 256M 50 64 metrics-adapter --series-bytes-max 64M > adapter.log 2>&1 &
ready 9631
bash -c 'echo "shop.orders:3|c" > /dev/udp/127.0.0.1/9125; echo "shop.orders:4|c" > /dev/tcp/127.0.0.1/9125'
sleep 1
check 'lines over UDP and TCP' '^shop_orders 7' get http://127.0.0.1:9102/metrics
manage adapter metrics-adapter
