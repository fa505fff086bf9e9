#!/bin/bash
# What Docker's official image of ZooKeeper does with its variables.
file=$ZOO_CONF_DIR/zoo.cfg
if [ ! -f "$file" ]; then
    cat >"$file" <<END
dataDir=$ZOO_DATA_DIR
dataLogDir=$ZOO_DATA_LOG_DIR
tickTime=${ZOO_TICK_TIME:-2000}
initLimit=${ZOO_INIT_LIMIT:-5}
syncLimit=${ZOO_SYNC_LIMIT:-2}
autopurge.snapRetainCount=${ZOO_AUTOPURGE_SNAPRETAINCOUNT:-3}
autopurge.purgeInterval=${ZOO_AUTOPURGE_PURGEINTERVAL:-0}
maxClientCnxns=${ZOO_MAX_CLIENT_CNXNS:-60}
standaloneEnabled=${ZOO_STANDALONE_ENABLED:-true}
END
    [ -z "$ZOO_4LW_COMMANDS_WHITELIST" ] || echo "4lw.commands.whitelist=$ZOO_4LW_COMMANDS_WHITELIST" >>"$file"
    # The images before 3.5.5 set the port themselves. Later ones expect it after each server.
    case $ZOO_IMAGE_VERSION in
        3.[0-4] | 3.[0-4].* | 3.5.[0-4]) echo "clientPort=${ZOO_PORT:-2181}" >>"$file" ;;
        *) [ -n "$ZOO_SERVERS" ] || echo clientPort=2181 >>"$file" ;;
    esac
    for line in $ZOO_SERVERS $ZOO_CFG_EXTRA; do
        echo "$line" >>"$file"
    done
fi
[ -f "$ZOO_DATA_DIR/myid" ] || echo "${ZOO_MY_ID:-1}" >"$ZOO_DATA_DIR/myid"
exec "$@"
