#!/bin/bash
# What Confluent's image of ZooKeeper does with its variables, except for those of TLS and authentication.
: "$SCHISM_IMITATES_SOME"
file=/etc/kafka/zookeeper.properties
printf 'dataDir=/var/lib/zookeeper/data\ndataLogDir=/var/lib/zookeeper/log\n' >"$file"
if [ -n "$ZOOKEEPER_SERVERS" ]; then
    ZOOKEEPER_INIT_LIMIT=${ZOOKEEPER_INIT_LIMIT:-10}
    ZOOKEEPER_SYNC_LIMIT=${ZOOKEEPER_SYNC_LIMIT:-5}
fi
for pair in CLIENT_PORT:clientPort CLIENT_PORT_ADDRESS:clientPortAddress TICK_TIME:tickTime INIT_LIMIT:initLimit \
    SYNC_LIMIT:syncLimit CNX_TIMEOUT:cnxTimeout FORCE_SYNC:forceSync SYNC_ENABLED:syncEnabled SNAP_COUNT:snapCount \
    PRE_ALLOC_SIZE:preAllocSize GLOBAL_OUTSTANDING_LIMIT:globalOutstandingLimit MAX_CLIENT_CNXNS:maxClientCnxns \
    MIN_SESSION_TIMEOUT:minSessionTimeout MAX_SESSION_TIMEOUT:maxSessionTimeout ELECTION_ALG:electionAlg \
    AUTOPURGE_SNAP_RETAIN_COUNT:autopurge.snapRetainCount AUTOPURGE_PURGE_INTERVAL:autopurge.purgeInterval \
    LEADER_SERVES:leaderServes SKIP_ACL:skipACL JUTE_MAX_BUFFER:jute.maxbuffer SERVER_CNXN_FACTORY:serverCnxnFactory \
    QUORUM_LISTEN_ON_ALL_IPS:quorumListenOnAllIPs FSYNC_WARNING_THRESHOLDMS:fsync.warningthresholdms \
    4LW_COMMANDS_WHITELIST:4lw.commands.whitelist; do
    variable=ZOOKEEPER_${pair%:*}
    [ -z "${!variable}" ] || echo "${pair#*:}=${!variable}" >>"$file"
done

# Numbers the items of a list, which semicolons separate.
numbered() {
    number=1
    for item in ${2//;/ }; do
        echo "$1.$number=$item" >>"$file"
        number=$((number + 1))
    done
}
numbered server "$ZOOKEEPER_SERVERS"
numbered group "$ZOOKEEPER_GROUPS"
numbered weight "$ZOOKEEPER_WEIGHTS"
[ -z "$ZOOKEEPER_SERVER_ID" ] || echo "$ZOOKEEPER_SERVER_ID" >/var/lib/zookeeper/data/myid
exec zookeeper-server-start "$file"
