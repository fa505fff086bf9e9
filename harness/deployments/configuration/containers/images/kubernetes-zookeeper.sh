#!/bin/bash
# What the image of Kubernetes' tutorial does with the options of `start-zookeeper`.
file=/opt/zookeeper/conf/zoo.cfg
servers=1 data=/var/lib/zookeeper/data server_port=2888 election_port=3888
printf '%s\n' clientPort=2181 dataLogDir=/var/lib/zookeeper/log tickTime=2000 initLimit=10 syncLimit=5 >"$file"
for option in "$@"; do
    value=${option#*=}
    case $option in
        --servers=*) servers=$value ;;
        --data_dir=*) data=$value ;;
        --server_port=*) server_port=$value ;;
        --election_port=*) election_port=$value ;;
    esac
    # The image misspells the key for `--purge_interval`, so that option has no effect.
    for pair in client_port:clientPort data_log_dir:dataLogDir tick_time:tickTime init_limit:initLimit sync_limit:syncLimit \
        max_client_cnxns:maxClientCnxns snap_retain_count:autopurge.snapRetainCount \
        min_session_timeout:minSessionTimeout max_session_timeout:maxSessionTimeout; do
        [ "${option%%=*}" != "--${pair%:*}" ] || echo "${pair#*:}=$value" >>"$file"
    done
done
echo "dataDir=$data" >>"$file"
pod=$(hostname -s)
for id in $(seq 1 "$servers"); do
    echo "server.$id=${pod%-*}-$((id - 1)).$(hostname -d):$server_port:$election_port" >>"$file"
done
ordinal=${pod##*-}
echo $((ordinal + 1)) >"$data/myid"
exec zkServer.sh start-foreground "$file"
