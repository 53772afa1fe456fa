# Creates the hosts pod.test and peer.test, a link between them, and their DNS server. $network names the variant.
set -eu
PATH=$PATH:/usr/sbin:/sbin

if [ "$network" = OnlyIpv6 ]; then
    pod_ip=2001:db8::1 pod_in_url=[2001:db8::1] peer_ip=2001:db8::2 address_flags='nodad' prefix=64
    echo "nameserver $peer_ip" >resolv.conf
else
    pod_ip=192.0.2.1 pod_in_url=192.0.2.1 peer_ip=192.0.2.2 address_flags='' prefix=24
    printf 'nameserver %s\n' 192.0.2.99 $peer_ip >resolv.conf
fi
printf '%s\n' '127.0.0.1 localhost' '::1 localhost' >hosts
echo 'multi on' >host.conf

# Prints the id of a process that holds the namespaces of a new host.
new_host() {
    unshare --net --mount sh -ec '
        for file in resolv.conf hosts host.conf; do
            if [ -e /etc/$file ]; then mount --bind $file /etc/$file; fi
        done
        ip link set lo up
        echo $$
        exec sleep 3600 >/dev/null' &
}
read -r pod < <(new_host)
read -r peer < <(new_host)

on() { nsenter --target "$1" --net "${@:2}"; }
on $pod ip link add eth0 type veth peer name eth0 netns $peer
on $pod ip address add $pod_ip/$prefix dev eth0 $address_flags
on $peer ip address add $peer_ip/$prefix dev eth0 $address_flags
for host in $pod $peer; do
    on $host ip link set eth0 up
    if [ "$network" = SilentNameServer ]; then
        # Without this entry, a query would soon fail with "no route to host".
        on $host ip neighbour add 192.0.2.99 lladdr 02:00:00:00:00:99 dev eth0
    fi
done

on $peer dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local=/#/ \
    --host-record=pod.test,$pod_ip --host-record=peer.test,$peer_ip >dns.log 2>&1 &
eventually grep -q started dns.log

# curl gets the addresses directly, so that only our binaries wait for DNS.
cat >functions.sh <<END
POD_IP=$pod_ip PEER_IP=$peer_ip
peer() { nsenter --target $peer --net --mount env --chdir="\$PWD" "\$@"; }
from_peer() { peer curl --silent --show-error --fail --connect-to 'pod.test::$pod_in_url:' "\$@"; }
END
echo $pod
