#!/bin/sh
# Builds the client from Debian 12's Go source packages, because etcd 3.4 cannot be required as a Go module.
set -eu
# With an empty status file, apt also lists the dependencies that are already installed.
apt-get install --simulate --no-install-recommends -oDir::State::status=/dev/null -oDir::Cache::pkgcache= golang-etcd-server-dev |
    awk '$1 == "Inst" && $2 ~ /^golang-.*-dev$/ && $2 != "golang-etcd-server-dev" { print $2 }' | xargs apt-get -qq download
for package in *.deb; do dpkg-deb -x "$package" "$SOFTWARE/debian"; done
rm ./*.deb
GO111MODULE=off CGO_ENABLED=0 GOPATH="$SOFTWARE/debian/usr/share/gocode" go build -o mutex-client client.go schism.go
