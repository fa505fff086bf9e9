#!/bin/sh
# Starts a member of a cluster on one of the hosts of `machines.sh`, as the user eve. Usage: running.sh PRODUCT [LAST]
# The cluster has the hosts from 2 to LAST, which is 4 by default.
# The settings come from flags, variables and generated files, so only the processes tell them.
set -eu
ip=$(ip -4 -o addr show eth0 | sed 's/.* inet \([0-9.]*\).*/\1/')
id=${ip##*.}
mkdir -p "/var/lib/db/$id"
cd "/var/lib/db/$id"

last=${2:-4}

# Joins the copies of a text for each host, in which `#` is the host's number.
for_hosts() {
    seq 2 "$last" | xargs -I '#' echo "$1" | paste -s -d "${2:-,}" -
}

start() {
    find . -maxdepth 1 -exec chown eve {} +
    setsid setpriv --reuid 4002 --regid 4002 --clear-groups "$@" >>"../$id.log" 2>&1 </dev/null &
}

start_etcd() {
    start env ETCD_ELECTION_TIMEOUT=1700 etcd --name "infra$id" --data-dir data --heartbeat-interval 170 \
        --listen-peer-urls "http://$ip:2380" --initial-advertise-peer-urls "http://$ip:2380" \
        --listen-client-urls "http://$ip:2379" --advertise-client-urls "http://$ip:2379" \
        --initial-cluster "$(for_hosts 'infra#=http://10.77.0.#:2380')"
}

case $1 in
etcd) start_etcd ;;
two-etcds)
    start_etcd
    start etcd --name "events$id" --data-dir events --election-timeout 2900 \
        --listen-peer-urls "http://$ip:2480" --initial-advertise-peer-urls "http://$ip:2480" \
        --listen-client-urls "http://$ip:2479" --advertise-client-urls "http://$ip:2479" \
        --initial-cluster "$(for_hosts 'events#=http://10.77.0.#:2480')"
    ;;
sentinel)
    printf '%s\n' 'protected-mode no' 'requirepass canary-password' 'masterauth canary-password' >redis.conf
    [ "$id" = 2 ] || echo 'replicaof 10.77.0.2 6379' >>redis.conf
    printf '%s\n' 'sentinel monitor cart 10.77.0.2 6379 2' 'sentinel auth-pass cart canary-password' >sentinel.conf
    start redis-server redis.conf --appendonly yes
    start redis-sentinel sentinel.conf
    ;;
sentinel-with-flags)
    printf '%s\n' 'protected-mode no' 'rename-command SLAVEOF ""' >extra.inc
    [ "$id" = 2 ] || echo 'replicaof 10.77.0.2 6379' >>extra.inc
    printf '%s\n' 'sentinel monitor cart 10.77.0.2 6379 2' 'sentinel auth-pass cart canary-password' >sentinel.conf
    start redis-server --requirepass canary-password --masterauth canary-password --include extra.inc
    start redis-sentinel sentinel.conf
    ;;
nats*)
    cat >nats.conf <<END
server_name: bus$id
ping_interval: \$PING
jetstream { store_dir: "$PWD/data" }
END
    monitor=8222
    [ "$1" != nats-unmonitored ] || monitor=
    start env PING=7s nats-server -c nats.conf ${monitor:+-m "$monitor"} --cluster_name bus --cluster "nats://$ip:6222" \
        --routes "$(for_hosts 'nats://10.77.0.#:6222')"
    stream='{"name":"orders","num_replicas":3}'
    printf '%s\r\n' 'CONNECT {}' 'SUB reply 1' "PUB \$JS.API.STREAM.CREATE.orders reply ${#stream}" "$stream" >request
    start sh -c "until curl -s -m 1 telnet://$ip:4222 <request | grep -q created; do sleep 0.2; done"
    ;;
zookeeper)
    echo "$id" >myid
    printf '%s\n' tickTime=1700 initLimit=10 syncLimit=5 "dataDir=$PWD" clientPort=2181 admin.enableServer=false \
        '4lw.commands.whitelist=*' >zoo.cfg
    for_hosts 'server.#=10.77.0.#:2888:3888' '\n' >>zoo.cfg
    start java -Xmx128m -Dzookeeper.forceSync=no -cp /usr/share/java/zookeeper.jar org.apache.zookeeper.server.quorum.QuorumPeerMain zoo.cfg
    ;;
patroni)
    cat >patroni.yml <<END
scope: orders
etcd3: {hosts: "$(for_hosts '10.77.0.#:2379')"}
restapi: {listen: "$ip:8008", connect_address: "$ip:8008"}
bootstrap: {dcs: {ttl: 30, postgresql: {use_pg_rewind: true}}, initdb: [data-checksums]}
postgresql:
  listen: $ip:5432
  connect_address: $ip:5432
  data_dir: $PWD/postgres
  bin_dir: $(find /usr/lib/postgresql -maxdepth 2 -name bin | sort -V | tail -n 1)
  pgpass: $PWD/pgpass
  pg_hba: [local all all trust, host all all 0.0.0.0/0 md5, host replication all 0.0.0.0/0 md5]
  parameters: {unix_socket_directories: $PWD}
  authentication:
    superuser: {username: postgres, password: canary-password}
    replication: {username: replicator, password: canary-password}
END
    start_etcd
    start env "PATRONI_NAME=pg$id" patroni patroni.yml
    ;;
esac
