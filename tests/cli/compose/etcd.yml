x-env: &env
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_INITIAL_CLUSTER: alpha=http://etcd-1:2380,beta=http://second:2380,gamma=http://172.28.0.13:2380
  ETCD_INITIAL_CLUSTER_TOKEN: ${CLUSTER_ID:-staging}
  ETCD_ELECTION_TIMEOUT: 1200
  ETCD_DATA_DIR: /tmp/etcd-data

x-etcd: &etcd
  image: ${ETCD_IMAGE:-example/etcd:v3.5.16}
  restart: unless-stopped
  environment: *env
  healthcheck:
    test: [CMD, etcdctl, endpoint, health]

services:
  dashboard:
    image: example/dashboard
  etcd-1:
    <<: *etcd
    ports: ["12379:2379"]
    volumes: ["data-1:/tmp/etcd-data"]
    command: >
      etcd --name alpha
      --initial-advertise-peer-urls http://etcd-1:2380
      --advertise-client-urls http://etcd-1:2379
  etcd-2:
    <<: *etcd
    hostname: second
    mem_limit: 512m
    command:
      - etcd
      - --name=beta
      - --initial-advertise-peer-urls=http://second:2380
      - --advertise-client-urls=http://second:2379
  etcd-3:
    environment:
      <<: *env
      ETCD_NAME: gamma
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://172.28.0.13:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://172.28.0.13:2379
    <<: *etcd
    command: etcd
    networks:
      default:
        ipv4_address: 172.28.0.13
  seed:
    <<: *etcd
    command: etcdctl --endpoints etcd-1:2379 put greeting hello

volumes:
  data-1:
