# Two database hosts in Debian's layout. They share etcd with a third host, the witness.
# The mistake: without use_pg_rewind, a former primary that has diverged cannot rejoin.
scope: "15-ledger"
namespace: "/postgresql-common/"
name: ledger01

etcd:
  hosts: 192.0.2.71:2379, 192.0.2.72:2379, 192.0.2.79:2379

restapi:
  listen: 192.0.2.71:8008
  connect_address: 192.0.2.71:8008
  auth: "admin:invented-rest"

bootstrap:
  method: pg_createcluster
  pg_createcluster:
    command: /usr/share/patroni/pg_createcluster_patroni
  dcs:
    ttl: 20
    loop_wait: 4
    retry_timeout: 6
    synchronous_mode: on
    check_timeline: true
    postgresql:
      parameters:
      pg_hba:
        - local all         all                                  peer
        - host  all         all      127.0.0.1/32                md5
        - host  replication streamer 127.0.0.1/32                md5
        - host  replication streamer 192.0.2.71 255.255.255.255  md5  # ledger01
        - host  replication streamer 192.0.2.72 255.255.255.255  md5  # ledger02
        - host  all         postgres 192.0.2.64/28               md5
        - host  all         +staff   0.0.0.0/0 ldap ldapserver=dir.ledger.test ldapbindpasswd="invented-ldap"

postgresql:
  create_replica_method: [pg_clonecluster]
  pg_clonecluster:
    command: /usr/share/patroni/pg_clonecluster_patroni
  listen: "*:5432"
  connect_address: 192.0.2.71:5432
  use_unix_socket: true
  data_dir: /var/lib/postgresql/15/ledger
  config_dir: /etc/postgresql/15/ledger
  authentication:
    replication: {username: streamer, password: invented-replication}
    superuser:
      username: postgres
      password:
  parameters:
    unix_socket_directories: /var/run/postgresql/
    logging_collector: 'on'
    log_directory: /var/log/postgresql

watchdog:
  mode: required
