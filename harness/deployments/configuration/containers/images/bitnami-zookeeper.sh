#!/bin/bash
# What Bitnami's image of ZooKeeper does with its variables, except for those of TLS and authentication.
# The last variables change no setting that a copy keeps.
: "$SCHISM_IMITATES_SOME" "$ZOO_HEAP_SIZE" "$ZOO_LOG_LEVEL" "$ZOO_ENABLE_ADMIN_SERVER" "$ZOO_ADMIN_SERVER_PORT_NUMBER" \
    "$ZOO_ENABLE_PROMETHEUS_METRICS" "$ZOO_PROMETHEUS_METRICS_PORT_NUMBER"
file=/opt/bitnami/zookeeper/conf/zoo.cfg
data=${ZOO_DATA_DIR:-/bitnami/zookeeper/data}
port=${ZOO_PORT_NUMBER:-2181}

switch() {
    case $2 in yes | true | 1) echo "$1=true" ;; esac
}

settings() {
    cat <<END
dataDir=$data
clientPort=$port
tickTime=${ZOO_TICK_TIME:-2000}
initLimit=${ZOO_INIT_LIMIT:-10}
syncLimit=${ZOO_SYNC_LIMIT:-5}
preAllocSize=${ZOO_PRE_ALLOC_SIZE:-65536}
snapCount=${ZOO_SNAPCOUNT:-100000}
maxCnxns=${ZOO_MAX_CNXNS:-0}
maxClientCnxns=${ZOO_MAX_CLIENT_CNXNS:-60}
maxSessionTimeout=${ZOO_MAX_SESSION_TIMEOUT:-40000}
autopurge.purgeInterval=${ZOO_AUTOPURGE_INTERVAL:-0}
autopurge.snapRetainCount=${ZOO_AUTOPURGE_RETAIN_COUNT:-3}
4lw.commands.whitelist=${ZOO_4LW_COMMANDS_WHITELIST:-srvr, mntr}
END
    [ -z "$ZOO_DATA_LOG_DIR" ] || echo "dataLogDir=$ZOO_DATA_LOG_DIR"
    [ -z "$ZOO_PEER_TYPE" ] || echo "peerType=$ZOO_PEER_TYPE"
    switch reconfigEnabled "$ZOO_RECONFIG_ENABLED"
    switch quorumListenOnAllIPs "$ZOO_LISTEN_ALLIPS_ENABLED"
    number=1
    for server in ${ZOO_SERVERS//[;,]/ }; do
        case $server in *::*) number=${server##*::} ;; esac
        echo "server.$number=${server%::*};$port"
        number=$((number + 1))
    done
}

[ -f "$file" ] || settings >"$file"
echo "${ZOO_SERVER_ID:-1}" >"$data/myid"
exec zkServer.sh start-foreground "$file"
