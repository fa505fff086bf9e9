#!/usr/bin/env bash
# with-cluster.sh IMAGE.tar COMMAND...: runs a command beside a private Kubernetes cluster of three nodes.
#
# The cluster has its own namespaces and no link to the host's network, and ends with the command. The command gets a
# KUBECONFIG with the contexts `admin` and `tester` (in the group `schism`). Every node has the image, which also holds each pod's namespaces.
# Needs root, cgroup v1 or v2, Debian's containerd, runc, containernetworking-plugins, iptables and etcd-server, and
# conda-forge's kubernetes-server, kubernetes-node, kubernetes-client and coredns on the PATH.
set -euo pipefail

here=$(dirname "$(realpath "$0")")
IMAGE=$(realpath "$1")
STATE=$(mktemp -d)
export IMAGE STATE CONTROLLERS="cpu cpuacct cpuset memory devices freezer blkio pids"
export KUBECONFIG=$STATE/kubeconfig KUBECACHEDIR=$STATE/cache
shift

cgroups=()
clean_up() {
    # `unshare` ignores SIGTERM, so the cluster is still running if that ended this script.
    pkill --signal KILL --parent $$ --exact unshare || true
    # A cgroup is busy until the last process of the cluster has exited.
    for _ in $(seq 50); do
        [ "${#cgroups[@]}" -gt 0 ] || break
        find "${cgroups[@]}" -depth -type d -exec rmdir {} + 2>/dev/null && break
        sleep 0.2
    done
    rm -rf --one-file-system "$STATE"
}
trap clean_up EXIT

# In cgroup v2, a group with processes cannot pass controllers on. Prints the caller's nearest ancestor that does.
delegating_ancestor() {
    local dir
    dir=/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)
    while [[ $dir == /sys/fs/cgroup* ]]; do
        if echo "+cpu +cpuset +memory +pids" 2>/dev/null >"$dir/cgroup.subtree_control"; then echo "$dir" && return; fi
        dir=${dir%/*}
    done
    echo "no cgroup passes on cpu, cpuset, memory and pids; in a container, use the host's cgroup namespace" >&2
    return 1
}

# The nodes go below the caller's cgroups, so that they stay within its limits.
parents=()
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    CONTROLLERS=
    parents=("$(delegating_ancestor)")
fi
for controller in $CONTROLLERS; do
    parents+=("/sys/fs/cgroup/$controller$(awk -F: -v name="$controller" '$2 == name { print $3 }' /proc/self/cgroup)")
done
for parent in "${parents[@]}"; do
    for node in 1 2 3; do
        dir=$parent/schism-kubernetes-$$-$node
        mkdir "$dir"
        cgroups+=("$dir")
        echo "$dir" >>"$STATE/cgroups$node"
        if [[ -n $CONTROLLERS && -e $parent/cpuset.cpus ]]; then cp "$parent"/cpuset.{cpus,mems} "$dir"; fi
    done
done

key=(-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2)
certificate() {
    openssl req -x509 "${key[@]}" -subj "$2" -CA "$STATE/ca.crt" -CAkey "$STATE/ca.key" -keyout "$STATE/$1.key" \
        -out "$STATE/$1.crt" -addext subjectAltName=IP:10.200.0.1,IP:10.96.0.1 -addext basicConstraints=CA:FALSE 2>/dev/null
}
openssl req -x509 "${key[@]}" -subj /CN=test-ca -keyout "$STATE/ca.key" -out "$STATE/ca.crt" 2>/dev/null
certificate admin /O=system:masters/CN=admin
certificate tester /O=schism/CN=tester
cat >"$KUBECONFIG" <<END
apiVersion: v1
kind: Config
current-context: admin
clusters: [{name: test, cluster: {server: "https://10.200.0.1:6443", certificate-authority: $STATE/ca.crt}}]
users:
  - {name: admin, user: {client-certificate: $STATE/admin.crt, client-key: $STATE/admin.key}}
  - {name: tester, user: {client-certificate: $STATE/tester.crt, client-key: $STATE/tester.key}}
contexts:
  - {name: admin, context: {cluster: test, user: admin}}
  - {name: tester, context: {cluster: test, user: tester}}
END

unshare --net --mount --uts --ipc --pid --fork --kill-child --mount-proc "$here/control-plane.sh" "$@"
