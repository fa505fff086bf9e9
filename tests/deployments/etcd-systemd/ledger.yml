# An invented deployment in the shape of etcd's sample file, with its unused keys left empty.
name: 'ledger-b'
data-dir: /var/lib/ledger
wal-dir:
heartbeat-interval: 150
election-timeout: 1500
quota-backend-bytes: 0
listen-peer-urls: https://0.0.0.0:7001
listen-client-urls: https://198.51.100.32:4001,https://localhost:4001,https://[::1]:4001
cors:
initial-advertise-peer-urls: https://b.ledger.test:7001
advertise-client-urls: https://b.ledger.test:4001
discovery:
discovery-fallback: 'proxy'
initial-cluster: "ledger-a=https://a.ledger.test:7001,\
  ledger-b=https://b.ledger.test:7001,ledger-c=https://c.ledger.test:7001,"
initial-cluster-token: 'ledger'
initial-cluster-state: 'new'
pre-vote: yes
proxy: 'off'
client-transport-security: &automatic
  cert-file:
  key-file:
  client-cert-auth: false
  auto-tls: true
peer-transport-security: *automatic
cipher-suites: [TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384]
logger: zap
log-outputs: [systemd/journal, /var/log/ledger/etcd.log]
force-new-cluster: false
auto-compaction-retention: "3"
