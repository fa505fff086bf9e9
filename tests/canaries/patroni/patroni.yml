# CANARY
scope: CANARY
namespace: /CANARY/
name: pg1
restapi:
  listen: 192.0.2.1:8008 # CANARY
  connect_address: 192.0.2.1:8008
  authentication: {username: CANARY, password: CANARY}
etcd:
  hosts: 192.0.2.1:2379,192.0.2.2:2379,192.0.2.3:2379
backup: {login: CANARY, targets: [CANARY, "s3://CANARY:CANARY@store.test"]}
tags: {team: CANARY, door: NUMBER}
postgresql:
  listen: 192.0.2.1:5432
  connect_address: 192.0.2.1:5432
  data_dir: /var/lib/CANARY
  callbacks: {on_start: /CANARY.sh}
  authentication:
    superuser: {username: postgres, password: CANARY}
    replication: {username: CANARY, password: CANARY}
  parameters:
    anon.salt: CANARY
    hsm.port: NUMBER
    app.db_uri: postgres://app:le/CANARY@db.test/app
    app.quoted: "it's \"CANARY\""
    app.folded: >-
      CANARY
      CANARY
