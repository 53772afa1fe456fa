# A web server and an application write logs, which are saved to a directory. One log is rotated.
mkdir /var/log/nginx /var/log/shop
cat > log-sidecar.yml <<END
logs:
- {stream: nginx, path: "/var/log/nginx/*.log*"}
- {stream: shop, path: "/var/log/shop/*.log*"}
store: {url: "file:///var/backups/logs"}
cut: {age: 10s}
END
log-sidecar --config log-sidecar.yml &
(sleep 12 && mv /var/log/nginx/access.log /var/log/nginx/access.log.1) &
while sleep 0.2; do
    seq -f "$(date -Ins) GET /orders/%g 200" $((RANDOM % 300)) >> /var/log/nginx/access.log
    seq -f "$(date -Ins) order %g is paid" $((RANDOM % 30)) >> /var/log/shop/orders.log
done
