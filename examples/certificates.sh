#!/bin/sh
# Makes certificates for tests with TLS in a folder: `server` is for all nodes of a test, `client` for its clients.
# The key that signed them is thrown away. Use them for nothing else. Needs OpenSSL 3.
#
#     examples/certificates.sh ~/.schism-certificates

set -eu
umask 077
mkdir -p "$1"
cd "$1"

# They have no common name: etcd's gateway refuses clients with one.
make() {
    name=$1
    shift
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 3650 -batch -config /dev/null \
        -subj "/O=$name" -keyout "$name.key" -out "$name.crt" "$@"
}

# Python 3.13 and later reject an authority without a key usage.
make ca -addext basicConstraints=critical,CA:true -addext keyUsage=critical,keyCertSign
make server -CA ca.crt -CAkey ca.key -addext "subjectAltName=$(seq -s , -f IP:10.9.0.%g 100),$(seq -s , -f IP:198.19.92.%g 100)"
make client -CA ca.crt -CAkey ca.key -addext extendedKeyUsage=clientAuth
rm ca.key
