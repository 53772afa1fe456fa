# An application sends statsd, and a client scrapes /metrics.
metrics-adapter --statsd-listen "127.0.0.1:$PORT" --listen "127.0.0.1:$OTHER_PORT" &
while sleep 0.5; do
    seq -f 'orders:1|c|#shop:%g' $((RANDOM % 100)) > "/dev/udp/127.0.0.1/$PORT" || true
    curl -s "127.0.0.1:$OTHER_PORT/metrics" > /dev/null || true
done
