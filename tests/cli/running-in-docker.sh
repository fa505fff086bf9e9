#!/usr/bin/env bash
# running-in-docker.sh SCHISM: starts etcd without a shell, and Redis with sentinels, in containers. It assesses both,
# and then the images of Compose files. The output of each is in NAME.log.
set -euo pipefail
schism=$1
ip link set lo up
trap 'docker ps --all --quiet | xargs -r docker rm --force >/dev/null' EXIT

# image NAME PROGRAM...
image() {
    local root program file
    root=$(mktemp -d -p .)
    mkdir "$root/data" "$root/tmp" "$root/etc" "$root/bin"
    for program in "${@:2}"; do
        program=$(type -P "$program")
        cp -L "$program" "$root/bin"
        # Only the loader's cache names the libraries outside its default directories.
        for file in /etc/ld.so.cache $(ldd "$program" | grep -o '/[^ ]*' || true); do cp -L --parents "$file" "$root"; done
    done
    tar -C "$root" -c . | docker import --change 'ENV PATH=/bin' --change 'WORKDIR /data' - "$1" >/dev/null
    rm -r "$root"
}

# start PROJECT NAME HOST OPTION... IMAGE COMMAND...
start() {
    docker run --detach --label "com.docker.compose.project=$1" --name "$2" --network test --ip "10.66.0.$3" "${@:4}" >/dev/null
}

# assess NAME ARGUMENT...: a risk is a result too.
assess() {
    "$schism" assess "${@:2}" --event leader-crash --no-remedies --results "results-$1" 2>&1 | tee "$1.log" || [ $? = 1 ]
    cat "results-$1"/*/latest/summary.md >>"$1.log"
    cat "results-$1"/*/latest/runs/start-1/result.json | tr -d ' \n' >>"$1.log"
}

changes() {
    for name in $(docker ps --format '{{.Names}}' | sort); do
        docker inspect --format '{{.Name}} {{.State.Pid}}' "$name"
        docker diff "$name" | sort
    done
}

image test/etcd etcd etcdctl
image test/redis redis-server redis-sentinel redis-cli sh bash od tr grep cat head readlink timeout du hostname sleep
docker network create --subnet 10.66.0.0/24 test >/dev/null
for i in 1 2 3; do
    start kv "e$i" "1$i" --env ETCD_ELECTION_TIMEOUT=1700 test/etcd etcd --name "e$i" --data-dir /data --heartbeat-interval 170 \
        --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls "http://10.66.0.1$i:2380" \
        --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls "http://10.66.0.1$i:2379" \
        --initial-cluster e1=http://10.66.0.11:2380,e2=http://10.66.0.12:2380,e3=http://10.66.0.13:2380
    primary=()
    [ "$i" = 1 ] || primary=(--replicaof 10.66.0.21 6379)
    start shop "r$i" "2$i" test/redis redis-server --protected-mode no --appendonly yes --repl-diskless-sync-delay 0 "${primary[@]}"
    start shop "s$i" "3$i" test/redis sh -c 'echo sentinel monitor cart 10.66.0.21 6379 2 >s.conf; exec redis-sentinel s.conf'
done
until docker exec e1 etcdctl member add late --learner --peer-urls http://10.66.0.19:2380; do sleep 1; done
for i in 1 2 3; do
    until docker exec "s$i" redis-cli -p 26379 info sentinel | grep slaves=2,sentinels=3; do sleep 1; done
    docker exec "s$i" redis-cli -p 26379 sentinel set cart down-after-milliseconds 1700 failover-timeout 5000
    docker exec "r$i" redis-cli config set min-replicas-to-write 1
done

changes >changes-before
assess kv docker://kv
assess shop docker://shop
changes >changes-after
docker ps --quiet | xargs docker rm --force >/dev/null

cat >compose.yml <<'END'
services:
  primary:
    image: test/redis
    command: redis-server --protected-mode no --appendonly yes --repl-diskless-sync-delay 0
  replica:
    image: test/redis
    command: redis-server --protected-mode no --appendonly yes --replicaof primary 6379
    deploy: {replicas: 2}
  sentinel:
    image: test/redis
    depends_on: [primary, replica]
    deploy: {replicas: 3}
    command:
      - sh
      - -c
      - |
        printf 'sentinel %s\n' 'resolve-hostnames yes' 'monitor cart primary 6379 2' 'down-after-milliseconds cart 1700' 'failover-timeout cart 3000' >s.conf
        exec redis-sentinel s.conf
END
assess images compose.yml --backend docker

cat >service.yml <<'END'
services:
  queue: {image: test/redis, command: redis-server --protected-mode no}
  worker:
    image: test/redis
    depends_on: [queue]
    command: [sh, -c, 'while sleep 0.3; do [ -n "$$MAIL" ] && echo "did job $$(redis-cli -h queue incr jobs)"; done']
END
"$schism" assess service.yml --backend docker --works 'did job (1\d{3})$' --setup 'redis-cli -h queue set jobs 1000' --mock MAIL \
    --copies 3 --event app-crash --results results-service 2>&1 | tee service.log
