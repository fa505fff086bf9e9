# shellcheck shell=sh
# Issues a certificate from the run's key, $CERTIFICATE_KEY. Every call makes an authority with the
# same name and key, so all certificates of a run trust each other.
#
#     certificates.sh DIR [NAME]...       writes ca.pem, cert.pem, key.pem and store.pem, once
#     certificates.sh --exec COMMAND...   runs a client with TLS_CA, TLS_CERT and TLS_KEY

set -eu

with_key() {
    printf '%s\n' "$CERTIFICATE_KEY" | openssl "$@" -batch -config openssl.cnf 2>errors || { cat errors >&2; exit 1; }
}

# The dates are far apart, so that no clock fault invalidates a certificate.
sign() {
    with_key ca -keyfile /dev/stdin -in request -notext -preserveDN -rand_serial \
        -startdate 20000101000000Z -enddate 20991231000000Z "$@"
}

issue() (
    cd "$work"
    names="DNS:localhost,IP:127.0.0.1,IP:::1,$(seq -s , -f DNS:n%g 32)"
    for network in 10.9.0 10.9.1 198.19.92; do
        names="$names,$(seq -s , -f "IP:$network.%g" 100)"
    done
    for name; do
        case $name in "" | *[!A-Za-z0-9.*-]*) ;; *) names="$names,DNS:$name" ;; esac
    done
    common_name=$(printf %s "${1-}" | sed 's|[/+\\]|\\&|g')
    : >index
    cat >openssl.cnf <<END
[req]
distinguished_name = policy
[ca]
default_ca = ca
database = index
serial = serial
new_certs_dir = .
default_md = sha256
policy = policy
[policy]
organizationName = optional
commonName = optional
[authority]
basicConstraints = critical,CA:true
keyUsage = critical,keyCertSign
subjectKeyIdentifier = 01
[member]
keyUsage = critical,digitalSignature,keyEncipherment
extendedKeyUsage = serverAuth,clientAuth
subjectKeyIdentifier = 02
# The identifier 01. OpenSSL does not copy it from an authority that has the same key.
authorityKeyIdentifier = DER:3003800101
subjectAltName = $names
END
    with_key req -new -key /dev/stdin -subj /O=schism -out request
    sign -selfsign -subj "/O=schism authority" -extensions authority -out ca.pem
    sign -cert ca.pem -subj "/O=schism${common_name:+/CN=$common_name}" -extensions member -out cert.pem
)

target=$1
shift
if [ "$target" != --exec ]; then
    [ ! -s "$target/store.pem" ] || exit 0
elif [ -z "${CERTIFICATE_KEY-}" ]; then
    # `schism plan` starts the client without secrets.
    exec "$@"
fi

work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
if [ "$target" = --exec ]; then
    issue
    TLS_CA=$(cat "$work/ca.pem")
    TLS_CERT=$(cat "$work/cert.pem")
    export TLS_CA TLS_CERT TLS_KEY="$CERTIFICATE_KEY"
    rm -r "$work"
    exec "$@"
fi
issue "$@"
mkdir -p "$target"
cp "$work/ca.pem" "$work/cert.pem" "$target"
umask 077
printf '%s\n' "$CERTIFICATE_KEY" >"$target/key.pem"
cat "$target/key.pem" "$target/cert.pem" >"$target/store.pem"
