#!/bin/sh
# A supervised etcd member on a host of `machines.sh`. Usage: attach.sh start|stop|pid
set -eu
ip=$(ip -4 -o addr show eth0 | sed 's/.* inet \([0-9.]*\).*/\1/')
mkdir -p "/run/etcd/$ip"
cd "/run/etcd/$ip"
case $1 in
start)
    flock lock touch wanted
    setsid flock lock sh "$0" supervise >>../log 2>&1 </dev/null &
    ;;
supervise)
    while [ -e wanted ]; do
        etcd --name "infra${ip##*.}" --data-dir data --initial-cluster-token staging \
            --listen-peer-urls "http://$ip:2380" --initial-advertise-peer-urls "http://$ip:2380" \
            --listen-client-urls "http://$ip:2379" --advertise-client-urls "http://$ip:2379" \
            --initial-cluster infra2=http://10.77.0.2:2380,infra3=http://10.77.0.3:2380,infra4=http://10.77.0.4:2380 &
        echo $! >pid
        [ -e wanted ] || kill $!
        wait $! || sleep 0.1
    done
    ;;
stop)
    rm -f wanted
    kill "-${2:-TERM}" "$(cat pid)" || true
    flock lock true
    ;;
pid) cat pid ;;
esac
