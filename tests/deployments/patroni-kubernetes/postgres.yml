# The file that a Kubernetes operator generates in a pod. It has no mistake.
bootstrap:
  dcs: {loop_wait: 10, retry_timeout: 10, ttl: 30}
  initdb:
  - auth-host: md5
  - auth-local: trust
  - locale: de_CH.UTF-8
  post_init: /scripts/after_init.sh "staff"
  users:
    shop: {options: [CREATEDB], password: invented-shop}
kubernetes:
  labels: {app.kubernetes.io/name: basket}
  use_endpoints: true
postgresql:
  authentication:
    replication:
      sslcert: /tls/standby.crt
      sslkey: /tls/standby.key
      sslmode: verify-ca
      username: _standby
    superuser: {password: invented-superuser, username: postgres}
  basebackup_fast_xlog: {command: /scripts/clone.sh, retries: 2}
  callbacks: {on_role_change: /scripts/relabel.sh}
  connect_address: basket-0.basket-pods.test:5432
  create_replica_method: [basebackup_fast_xlog]
  data_dir: /home/postgres/pgdata/data
  listen: '*:5432'
  name: basket-0
  parameters:
    bg_mon.listen_address: 0.0.0.0
    log_line_prefix: '%t {#%p} '
    shared_buffers: 6GB
    shared_preload_libraries: bg_mon,pg_stat_statements
    ssl: 'on'
    ssl_cert_file: /tls/server.crt
    ssl_key_file: /tls/server.key
  pg_hba:
  - local all "postgres" peer
  - hostssl replication "_standby" all cert
  - hostssl all +staff all pam
  - hostnossl all all all reject
  - hostssl all all all md5
  use_unix_socket: true
restapi:
  cafile: /tls/ca.crt
  certfile: /tls/api.crt+key
  connect_address: basket-0.basket-pods.test:8008
  keyfile: null
  listen: :8008
  verify_client: optional
scope: basket
