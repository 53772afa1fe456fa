# Runs nginx and rotates its access log every 3 seconds, as logrotate does every night: the file is
# renamed, and nginx is signalled to reopen its log.
nginx -e /tmp/start.log -c /etc/web/nginx.conf -g 'daemon off;' &
server=$!
trap 'kill -QUIT "$server"; wait "$server"; exit 0' TERM INT QUIT
while kill -0 "$server"; do
    sleep 3 &
    wait $!
    mv /logs/access.log "/logs/access.log.$(date +%s)"
    kill -USR1 "$server"
done
