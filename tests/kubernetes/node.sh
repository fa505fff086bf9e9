#!/usr/bin/env bash
# The first process of the namespaces of node $1: starts containerd, the kubelet and kube-proxy.
set -euo pipefail
[ $$ = 1 ]
node=$1 dir=$STATE/node$1

# Only this process joins the node's cgroups, and makes them the root of a new namespace.
if [ $# = 1 ]; then
    while read -r cgroup; do echo 0 >"$cgroup/cgroup.procs"; done <"$STATE/cgroups$node"
    exec unshare --cgroup "$0" "$node" joined
fi

# /proc is still that of the control plane.
read -r pid _ </proc/self/stat
echo "$pid" >"$dir.pid"
mkdir -p "$dir"/{lib,log,cni}
mkdir -m 777 "$dir/lib/volumes"
cd "$dir"
hostname "node$node"
mount -t proc proc /proc
mount -t tmpfs tmpfs /run
mount --bind lib /var/lib
mount --bind log /var/log
umount -Rl /sys
mount -t sysfs sysfs /sys
if [ -n "$CONTROLLERS" ]; then
    mount -t tmpfs tmpfs /sys/fs/cgroup
else
    # In cgroup v2, the node's root must be empty before it passes its controllers on.
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    mkdir /sys/fs/cgroup/init
    echo 0 >/sys/fs/cgroup/init/cgroup.procs
    sed -E 's/[a-z_]+/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
fi
for controller in $CONTROLLERS; do
    mkdir "/sys/fs/cgroup/$controller"
    mount -t cgroup -o "$controller" cgroup "/sys/fs/cgroup/$controller"
done
# The kubelet would write these settings of the whole machine, so it gets copies.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    copy=$(mktemp -p /run)
    echo "${setting#*=}" >"$copy"
    mount --bind "$copy" "/proc/sys/${setting%=*}"
done
mount --make-rshared /

until ip link show eth0 >/dev/null 2>&1; do sleep 0.05; done
ip link set lo up
ip addr add "10.200.0.1$node/24" dev eth0
ip link set eth0 up
ip route add default via 10.200.0.1
for other in 1 2 3; do [ "$other" = "$node" ] || ip route add "10.244.$other.0/24" via "10.200.0.1$other"; done
echo 1 >/proc/sys/net/ipv4/ip_forward
echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables

cat >cni/10-test.conflist <<END
{"cniVersion": "0.4.0", "name": "test", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true,
 "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.244.$node.0/24"}}]}
END
cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/$(basename "$IMAGE" .tar):latest"
restrict_oom_score_adj = true
disable_apparmor = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$dir/cni" }
END
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
authentication: {anonymous: {enabled: false}, webhook: {enabled: false}, x509: {clientCAFile: $STATE/ca.crt}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.200.0.1]
clusterDomain: cluster.local
resolvConf: ""
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
volumePluginDir: $dir/flex
evictionHard: {nodefs.available: 100Mi}
imageGCHighThresholdPercent: 100
END

containerd --config containerd.toml >containerd.log 2>&1 &
until ctr version >/dev/null 2>&1; do sleep 0.2; done
ctr -n k8s.io images import "$IMAGE"
until [ -e "$STATE/api-ready" ]; do sleep 0.2; done
kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.200.0.1$node" >kubelet.log 2>&1 &
# Without the conntrack option, kube-proxy would resize the machine's table.
kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr 10.244.0.0/16 --conntrack-max-per-core 0 --oom-score-adj 0 >proxy.log 2>&1 &
wait
