#!/bin/sh
# Like the public image, runs the server as the user `redis`, and keeps new files private.
umask 077
case $1 in
    -* | *.conf) exec "$0" redis-server "$@" ;;
    redis-server)
        if [ "$(id -u)" -eq 0 ]; then
            chown -R --from=root redis . || exit
            exec setpriv --reuid=redis --regid=redis --clear-groups "$@"
        fi
        ;;
esac
exec "$@"
