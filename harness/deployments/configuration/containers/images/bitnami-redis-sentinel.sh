#!/bin/bash
# What Bitnami's image of Sentinel does with its variables, except for those of TLS.
# The image ignores the last variables, which Compose files often share with Redis.
: "$SCHISM_IMITATES_SOME" "$REDIS_PASSWORD" "$REDIS_MASTER_NAME" "$REDIS_SENTINEL_MASTER_NAME" "$REDIS_MASTER_PORT" "$REDIS_REPLICATION_MODE"
mounted=/opt/bitnami/redis-sentinel/mounted-etc/sentinel.conf
file=/opt/bitnami/redis-sentinel/etc/sentinel.conf
group=${REDIS_MASTER_SET:-mymaster}

optional() {
    [ -z "$2" ] || echo "$1 \"$2\""
}

settings() {
    cat <<END
port ${REDIS_SENTINEL_PORT_NUMBER:-26379}
sentinel resolve-hostnames ${REDIS_SENTINEL_RESOLVE_HOSTNAMES:-yes}
sentinel announce-hostnames ${REDIS_SENTINEL_ANNOUNCE_HOSTNAMES:-no}
sentinel monitor $group ${REDIS_MASTER_HOST:-redis} ${REDIS_MASTER_PORT_NUMBER:-6379} ${REDIS_SENTINEL_QUORUM:-2}
sentinel down-after-milliseconds $group ${REDIS_SENTINEL_DOWN_AFTER_MILLISECONDS:-60000}
sentinel failover-timeout $group ${REDIS_SENTINEL_FAILOVER_TIMEOUT:-180000}
sentinel parallel-syncs $group 1
END
    optional requirepass "$REDIS_SENTINEL_PASSWORD"
    optional "sentinel auth-pass $group" "$REDIS_MASTER_PASSWORD"
    optional "sentinel auth-user $group" "$REDIS_MASTER_USER"
    optional "sentinel master-reboot-down-after-period $group" "$REDIS_SENTINEL_MASTER_REBOOT_DOWN_AFTER_PERIOD"
    optional "sentinel announce-ip" "$REDIS_SENTINEL_ANNOUNCE_IP"
    optional "sentinel announce-port" "$REDIS_SENTINEL_ANNOUNCE_PORT"
}

persisted=${REDIS_SENTINEL_VOLUME_DIR:-/bitnami/redis-sentinel}/conf/sentinel.conf
if [ -f "$persisted" ]; then
    file=$persisted
elif [ -f "$mounted" ]; then
    file=$mounted
elif [ ! -f "$file" ]; then
    settings >"$file"
fi
exec redis-sentinel "$file" "$@"
