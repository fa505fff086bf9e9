#!/bin/sh
# A server on one of the hosts 2 to 4 of `machines.sh`. Usage: systems.sh SERVICE start|stop|pid
set -eu
ip=$(ip -4 -o addr show eth0 | sed 's/.* inet \([0-9.]*\).*/\1/')
mkdir -p "/run/$1/$ip"
cd "/run/$1/$ip"
case $2/$1 in
start/*)
    setsid sh "$0" "$1" run >>../log 2>&1 </dev/null &
    echo $! >pid
    ;;
stop/*) kill "$(cat pid)" || true ;;
pid/*) cat pid ;;
run/etcd)
    exec etcd --name "infra${ip##*.}" --listen-peer-urls "http://$ip:2380" --initial-advertise-peer-urls "http://$ip:2380" \
        --listen-client-urls "https://$ip:2379" --advertise-client-urls "https://$ip:2379" --client-cert-auth \
        --trusted-ca-file /run/tls/ca.crt --cert-file /run/tls/server.crt --key-file /run/tls/server.key \
        --initial-cluster infra2=http://10.77.0.2:2380,infra3=http://10.77.0.3:2380,infra4=http://10.77.0.4:2380
    ;;
run/zookeeper)
    echo "${ip##*.}" >myid
    printf '%s\n' tickTime=500 initLimit=20 syncLimit=6 maxSessionTimeout=60000 "dataDir=$PWD" clientPort=2181 admin.enableServer=false >zoo.cfg
    for id in 2 3 4; do echo "server.$id=10.77.0.$id:2888:3888" >>zoo.cfg; done
    exec java -Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -cp /usr/share/java/zookeeper.jar \
        org.apache.zookeeper.server.quorum.QuorumPeerMain ./zoo.cfg
    ;;
run/redis)
    printf '%s\n' 'repl-diskless-sync-delay 0' 'requirepass test-password' 'masterauth test-password' >redis.conf
    [ "$ip" = 10.77.0.2 ] || echo 'replicaof 10.77.0.2 6379' >>redis.conf
    exec redis-server redis.conf
    ;;
run/sentinel)
    printf '%s\n' 'protected-mode no' 'sentinel monitor main 10.77.0.2 6379 2' 'sentinel auth-pass main test-password' >sentinel.conf
    exec redis-server sentinel.conf --sentinel
    ;;
esac
