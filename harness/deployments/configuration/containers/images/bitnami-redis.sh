#!/bin/bash
# shellcheck disable=SC2086
# What Bitnami's image of Redis does with its variables, except for those of TLS.
# A replica that asks a sentinel for the primary finds the same one as in the first start of a copy.
: "$SCHISM_IMITATES_SOME" "$REDIS_SENTINEL_HOST" "$REDIS_SENTINEL_PORT_NUMBER" "$REDIS_SENTINEL_MASTER_NAME" \
    "$REDIS_IO_THREADS" "$REDIS_IO_THREADS_DO_READS" "$REDIS_MASTER_HOST" "$REDIS_MASTER_PASSWORD" "$REDIS_MASTER_SET" "$REDIS_PORT"
mounted=/opt/bitnami/redis/mounted-etc
file=/opt/bitnami/redis/etc/redis.conf
primary_port=${REDIS_MASTER_PORT_NUMBER:-6379}

settings() {
    echo "port ${REDIS_PORT_NUMBER:-6379}"
    echo "dir ${REDIS_DATA_DIR:-/bitnami/redis/data}"
    echo "appendonly ${REDIS_AOF_ENABLED:-yes}"
    # The image's own file has no snapshots, whatever this variable says.
    : "$REDIS_RDB_POLICY_DISABLED"
    echo 'save ""'
    for policy in $REDIS_RDB_POLICY; do
        echo "save ${policy%#*} ${policy#*#}"
    done
    [ -z "$REDIS_PASSWORD" ] || echo "requirepass \"$REDIS_PASSWORD\""
    [ -z "$REDIS_ACLFILE" ] || echo "aclfile $REDIS_ACLFILE"
    for command in ${REDIS_DISABLE_COMMANDS//,/ }; do
        echo "rename-command $command \"\""
    done
    [ -z "$REDIS_REPLICA_IP" ] || echo "replica-announce-ip $REDIS_REPLICA_IP"
    [ -z "$REDIS_REPLICA_PORT" ] || echo "replica-announce-port $REDIS_REPLICA_PORT"
    case $REDIS_REPLICATION_MODE in
        master) [ -z "$REDIS_PASSWORD" ] || echo "masterauth \"$REDIS_PASSWORD\"" ;;
        slave | replica)
            [ -z "$REDIS_MASTER_PASSWORD" ] || echo "masterauth \"$REDIS_MASTER_PASSWORD\""
            [ -z "$REDIS_MASTER_HOST" ] || echo "replicaof $REDIS_MASTER_HOST $primary_port"
            ;;
    esac
    overrides=${REDIS_OVERRIDES_FILE:-$mounted/overrides.conf}
    [ ! -f "$overrides" ] || echo "include $overrides"
}

if [ -f "$mounted/redis.conf" ]; then
    file=$mounted/redis.conf
    # The image then uses none of these.
    : "$REDIS_PASSWORD" "$REDIS_REPLICATION_MODE" "$REDIS_PORT_NUMBER" "$REDIS_AOF_ENABLED"
else
    settings >"$file"
fi
exec redis-server "$file" $REDIS_EXTRA_FLAGS "$@"
