# Runs a command with its own host name, network, processes and log directories, like those of a container.
# Usage: stage.sh DIRECTORY-OF-BINARIES COMMAND...
# It needs `ip` from the package iproute2.
set -e
if [ $$ != 1 ] || [ -z "$PICTURES_ON_STAGE" ]; then
    PICTURES_ON_STAGE=1 exec unshare --map-root-user --uts --net --pid --kill-child --mount-proc bash "$0" "$@"
fi
PATH="$1:$PATH:/usr/sbin"
shift

hostname shop-0
mount -t tmpfs tmpfs /var/log
mount -t tmpfs tmpfs /var/backups

ip link set lo up
echo '127.0.0.1 localhost' > /var/log/hosts
for i in 0 1 2 3; do
    ip address add "10.0.0.1$i/32" dev lo
    echo "10.0.0.1$i shop-$i redis-$i search-$i" >> /var/log/hosts
done
mount --bind /var/log/hosts /etc/hosts

"$@"
