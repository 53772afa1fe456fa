# Usage: certificates.sh FOLDER
#
# Makes an authority (ca.crt), and one certificate each for the Redis nodes and for the proxy. They are valid for ten
# years. A directory that has them already stays as it is.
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

# Without its key, the authority can sign nothing else. ca.crt comes last, so that an interrupted run is repeated.
rm authority.key
mv authority.crt ca.crt
