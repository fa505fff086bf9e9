# An invented deployment in the shape of kubeadm's. A pod lists only those that joined up to it.
apiVersion: v1
kind: Pod
metadata: {name: etcd, namespace: kube-system, creationTimestamp: null}
spec:
  hostNetwork: true
  containers:
  - command:
    - etcd
    - --advertise-client-urls=https://$(POD_IP):2379
    - --cert-file=/pki/server.crt
    - --cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256
    - --client-cert-auth
    - --data-dir=/var/lib/plane
    - --initial-advertise-peer-urls=https://198.51.100.2:2380
    - --initial-cluster=plane-1=https://198.51.100.1:2380,plane-2=https://198.51.100.2:2380
    - --initial-cluster-state=existing
    - --key-file=/pki/server.key
    - --listen-client-urls=https://127.0.0.1:2379,https://$(POD_IP):2379
    - --listen-peer-urls=https://198.51.100.2:2380
    - --name
    - plane-2
    - --peer-cert-allowed-cn=plane-peer
    - --peer-cert-file=/pki/peer.crt
    - --peer-client-cert-auth=true
    - --peer-key-file=/pki/peer.key
    - --peer-trusted-ca-file=/pki/ca.crt
    - --trusted-ca-file=/pki/ca.crt
    env:
    - name: POD_IP
      valueFrom: {fieldRef: {fieldPath: status.podIP}}
    - name: ETCD_SNAPSHOT_COUNT
      value: "20000"
    image: registry.plane.test:5000/etcd:3.5.16-0
    name: etcd
  - name: backup
    image: registry.plane.test:5000/etcd:3.5.16-0
    command: [sh, -c, "while sleep 3600; do etcdctl snapshot save /backup/db; done"]
