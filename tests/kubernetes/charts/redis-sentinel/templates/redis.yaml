{{- $first := printf "redis-sentinel-0.redis.%s.svc.cluster.local" .Release.Namespace }}
apiVersion: v1
kind: Service
metadata: {name: redis}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: redis}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis-sentinel}
spec:
  serviceName: redis
  replicas: 3
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      terminationGracePeriodSeconds: 2
      securityContext: {runAsNonRoot: true, runAsUser: 1001, seccompProfile: {type: RuntimeDefault}}
      volumes: [{name: data, emptyDir: {}}]
      containers:
        - name: server
          image: {{ .Values.image }}
          imagePullPolicy: Never
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /data}]
          readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 1}
          command:
            - sh
            - -ec
            - |
              cd /data
              if [ ! -e redis.conf ]; then
                  until first=$(getent hosts {{ $first }}); do sleep 0.3; done
                  printf '%s\n' 'appendonly yes' 'repl-diskless-sync-delay 0' 'requirepass test-password' 'masterauth test-password' >redis.conf
                  [ "${HOSTNAME##*-}" = 0 ] || echo "replicaof ${first%% *} 6379" >>redis.conf
              fi
              exec redis-server redis.conf
        - name: sentinel
          image: {{ .Values.image }}
          imagePullPolicy: Never
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /data}]
          readinessProbe: {tcpSocket: {port: 26379}, periodSeconds: 1}
          command:
            - sh
            - -ec
            - |
              cd /data
              if [ ! -e sentinel.conf ]; then
                  until first=$(getent hosts {{ $first }}); do sleep 0.3; done
                  printf 'sentinel %s\n' "monitor mymaster ${first%% *} 6379 2" 'auth-pass mymaster test-password' \
                      'down-after-milliseconds mymaster 2000' 'failover-timeout mymaster 3000' >sentinel.conf
              fi
              exec redis-server sentinel.conf --sentinel
