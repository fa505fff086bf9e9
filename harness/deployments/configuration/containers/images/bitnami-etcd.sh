#!/bin/bash
# Bitnami's image of etcd passes the server's own variables on, with defaults of its own.
# It turns any ETCD_CFG_* into a file, because of which the server ignores the others. That is not imitated.
: "$SCHISM_IMITATES_SOME"
file=${ETCD_CONF_FILE:-/opt/bitnami/etcd/conf/etcd.yaml}
[ ! -f "$file" ] || exec etcd --config-file "$file"
export ETCD_DATA_DIR=${ETCD_DATA_DIR:-/bitnami/etcd/data}
export ETCD_LISTEN_CLIENT_URLS=${ETCD_LISTEN_CLIENT_URLS:-http://0.0.0.0:2379}
export ETCD_ADVERTISE_CLIENT_URLS=${ETCD_ADVERTISE_CLIENT_URLS:-http://127.0.0.1:2379}
exec etcd "$@"
