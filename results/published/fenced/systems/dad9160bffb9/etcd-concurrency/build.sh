#!/bin/sh
# Builds the client in the current directory, from Debian 12's Go source packages, which it unpacks there.
set -eu
here=$(dirname "$0")
# With an empty status file, apt also lists the dependencies that are already installed.
apt-get install --simulate --no-install-recommends -oDir::State::status=/dev/null -oDir::Cache::pkgcache= golang-etcd-server-dev |
    awk '$1 == "Inst" && $2 ~ /^golang-.*-dev$/ { print $2 }' | xargs apt-get -qq download
for package in *.deb; do dpkg-deb -x "$package" .; done
cp "$here/client.go" "$here/../../../systems/init/schism.go" .
GO111MODULE=off CGO_ENABLED=0 GOPATH="$PWD/usr/share/gocode" go build -o client client.go schism.go
