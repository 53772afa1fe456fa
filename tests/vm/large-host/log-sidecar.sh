# nginx logs to a new volume at /logs. As in its public image, the master is root and the workers are another user.

chown 65532:65532 /logs /var/lib/log-sidecar
cat > nginx.conf <<END
user nginx;
pid $PWD/nginx.pid;
error_log stderr;
events {}
http {
    client_body_temp_path /tmp/a; proxy_temp_path /tmp/b; fastcgi_temp_path /tmp/c; uwsgi_temp_path /tmp/d; scgi_temp_path /tmp/e;
    log_format path '\$uri';
    server { listen 127.0.0.1:8000; access_log /logs/access.log path; return 200 ok; }
}
END
# This is the block of docs/compose.md.
cat > logrotate.conf <<END
/logs/access.log {
    su root root
    size 100M
    rotate 3
    create
    postrotate
        kill -USR1 \$(cat $PWD/nginx.pid)
    endscript
}
END
chmod 644 logrotate.conf
printf '%s\n' "logs: [{stream: web, path: '/logs/*.log*'}]" "store: {url: 'file://$PWD/store'}" 'layout: lines' > logs.yml
box logs $(limits components/log-sidecar/sidecar.yaml) log-sidecar --config logs.yml --state-dir /var/lib/log-sidecar > logs.log 2>&1 &
ready 9641

start_nginx() { (umask 022; nginx -e stderr -c $PWD/nginx.conf); }
stop_nginx() { kill -QUIT $(cat nginx.pid) && while [ -e nginx.pid ]; do sleep 0.2; done; }
request() { for number in $(seq $1 $2); do get http://127.0.0.1:8000/$number > /dev/null 2>&1; done; }
start_nginx
request 1 10
logrotate --force --state $PWD/rotations logrotate.conf
for try in $(seq 100); do [ "$(stat -c %u /logs/access.log)" = 101 ] && break; sleep 0.2; done
request 11 20
stop_nginx
check 'nginx starts again after a rotation' 'exit code 0' start_nginx
request 21 30
stop_nginx 2> /dev/null

echo linked > elsewhere
ln -s $PWD/elsewhere /logs/link
check "the sidecar's user can follow another user's link" '^linked' inside logs cat /logs/link
check healthcheck 'exit code 0' inside logs log-sidecar healthcheck
within_limits logs
check stop 'exit code 0' stop logs
check 'each line once' "$(seq 30 | sed 's,^,/,' | sort | md5sum | cut -c 1-32)" sh -c 'log-sidecar cat --config logs.yml | sort | md5sum'
