#!/usr/bin/env bash
# The first process of the namespaces of with-cluster.sh: starts the control plane and the nodes, then runs the command.
set -euo pipefail
[ $$ = 1 ]
here=$(dirname "$(realpath "$0")")

start() {
    local name=$1
    shift
    env -C "$STATE" "$@" >"$STATE/$name.log" 2>&1 </dev/null &
}

wait_for() {
    until "$@" >/dev/null 2>&1; do
        if [ "$SECONDS" -gt 240 ]; then
            tail -n 5 "$STATE"/node?/*.log "$STATE"/*.log >&2
            echo "the cluster did not start: timed out on $*" >&2
            exit 1
        fi
        sleep 0.2
    done
}

are_nodes_ready() {
    [ "$(kubectl get nodes --no-headers | grep -cw Ready)" = 3 ]
}

mount -t tmpfs tmpfs /run
ip link set lo up
ip link add switch type bridge
ip addr add 10.200.0.1/24 dev switch
ip link set switch up

start etcd etcd --data-dir store --unsafe-no-fsync --heartbeat-interval 500 --election-timeout 2500
# Tests kill the API server.
start apiserver bash -c 'while sleep 1; do "$@"; done' restart kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address 10.200.0.1 --cert-dir certs \
    --tls-cert-file admin.crt --tls-private-key-file admin.key --client-ca-file ca.crt \
    --kubelet-client-certificate admin.crt --kubelet-client-key admin.key --kubelet-preferred-address-types InternalIP \
    --service-account-issuer https://kubernetes.default.svc --service-account-key-file admin.crt \
    --service-account-signing-key-file admin.key --service-cluster-ip-range 10.96.0.0/16 \
    --authorization-mode RBAC --allow-privileged

for node in 1 2 3; do
    unshare --net --mount --uts --ipc --pid --fork --kill-child "$here/node.sh" "$node" >"$STATE/node$node.log" 2>&1 </dev/null &
    wait_for test -s "$STATE/node$node.pid"
    ip link add "node$node" type veth peer name eth0 netns "$(cat "$STATE/node$node.pid")"
    ip link set "node$node" master switch up
    ip route add "10.244.$node.0/24" via "10.200.0.1$node"
done

wait_for kubectl get --raw /readyz
touch "$STATE/api-ready"
common=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0)
start controller kube-controller-manager "${common[@]}" --root-ca-file ca.crt --service-account-private-key-file admin.key \
    --flex-volume-plugin-dir "$STATE/flex"
start scheduler kube-scheduler "${common[@]}"
printf 'cluster.local {\n kubernetes cluster.local {\n  kubeconfig %s admin\n  ttl 1\n }\n}\n' "$KUBECONFIG" >"$STATE/Corefile"
start coredns coredns -conf Corefile
wait_for are_nodes_ready
wait_for kubectl get serviceaccount default

# Not `exec`: the first process must reap orphans.
"$@"
