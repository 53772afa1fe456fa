# Usage: certificates.sh DIR
#
# Generates a CA (ca.crt), one certificate for the Redis nodes and one for the proxy, all valid for ten years. Does
# nothing if the directory already has them.
set -e
umask 077
mkdir -p "$1"
cd "$1"
if [ -e ca.crt ]; then
    exit 0
fi

certificate() {
    name=$1
    shift
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 3650 \
        -subj "/CN=$name" -keyout "$name.key" -out "$name.crt" "$@"
}

certificate authority
for holder in redis proxy; do
    certificate "$holder" -CA authority.crt -CAkey authority.key \
        -addext basicConstraints=CA:FALSE -addext "subjectAltName=DNS:$holder"
done

# Without its key, the CA can sign nothing else. ca.crt is written last, so that an interrupted run is repeated.
rm authority.key
mv authority.crt ca.crt
