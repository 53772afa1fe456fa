#!/bin/bash
# An application that knows nothing of sidecars. It is called as `serve`, and by its web server as each page.

# Only the user of the application can read its logs.
umask 077

log() {
    echo "first $1" >>/var/log/shop/1.log
    echo "second $1" >>/var/log/shop/2.log
}

case ${0##*/} in
    serve)
        trap 'log "closed $POD_UID"; exit 0' TERM
        echo $$ >/var/log/shop/pid
        httpd -f -p 8000 -h /shop &
        wait
        ;;
    order)
        log "order $QUERY_STRING"
        echo "shop.orders:1|c" 2>/dev/null >/dev/udp/127.0.0.1/8125
        printf '\r\n'
        redis-cli set "$QUERY_STRING" paid 2>&1
        ;;
    leader)
        printf '\r\n'
        wget -q -O - --header "Authorization: Bearer $QUERY_STRING" http://127.0.0.1:4040/isLeader 2>&1
        ;;
    name) printf '\r\n%s' "$HOSTNAME" ;;
    metrics) printf '\r\nshop_edition %s\n' "$QUERY_STRING" ;;
    close) kill "$(cat /var/log/shop/pid)" ;;
esac
