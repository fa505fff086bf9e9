# A rendered Helm chart, whose variables the pods set. All values are invented.
apiVersion: v1
kind: ConfigMap
data:
  nats.conf: |
    port: 4222
    pid_file: "/var/run/events/nats.pid"
    http: 8222
    server_name:$POD_NAME

    jetstream {
      max_mem: 2Gi
      store_dir: /data

      max_file:
      50Gi
    }

    cluster {
      port: 6222
      name: north
      routes = [
        nats://events-0.events.prod.test:6222,nats://events-1.events.prod.test:6222,nats://events-2.events.prod.test:6222,

      ]
      cluster_advertise: $CLUSTER_ADVERTISE
      connect_retries: 120
    }

    gateway {
      name: north
      port: 7522
      gateways: [
        { name: south, urls: ["nats://gate:invented-gate@south.prod.test:7522"] },
      ]
    }
    websocket { port: 443, no_tls: true }

    lame_duck_grace_period: 10s
    lame_duck_duration: 30s
    authorization { token: "invented-token" }
metadata:
  name: events-config
