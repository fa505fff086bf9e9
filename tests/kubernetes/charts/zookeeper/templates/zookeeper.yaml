apiVersion: v1
kind: Service
metadata: {name: zookeeper}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: zookeeper}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: zookeeper}
spec:
  serviceName: zookeeper
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: zookeeper}}
  template:
    metadata: {labels: {app: zookeeper}}
    spec:
      terminationGracePeriodSeconds: 2
      securityContext: {runAsNonRoot: true, runAsUser: 1001, seccompProfile: {type: RuntimeDefault}}
      volumes: [{name: data, emptyDir: {}}]
      containers:
        - name: zookeeper
          image: {{ .Values.image }}
          imagePullPolicy: Never
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /data}]
          readinessProbe: {tcpSocket: {port: 2181}, periodSeconds: 1}
          command:
            - sh
            - -ec
            - |
              cd /data
              echo "${HOSTNAME##*-}" >myid
              printf '%s\n' tickTime=500 initLimit=20 syncLimit=6 maxSessionTimeout=60000 dataDir=/data clientPort=2181 \
                  admin.enableServer=false quorumListenOnAllIPs=true >zoo.cfg
              for id in 0 1 2; do
                  host=zookeeper-$id.zookeeper.{{ .Release.Namespace }}.svc.cluster.local
                  until getent hosts $host; do sleep 0.3; done
                  echo "server.$id=$host:2888:3888" >>zoo.cfg
              done
              {{- if .Values.password }}
              printf '%s\n' authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider sessionRequireClientSASLAuth=true >>zoo.cfg
              echo 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_app="{{ .Values.password }}"; };' >jaas.conf
              export JDK_JAVA_OPTIONS=-Djava.security.auth.login.config=/data/jaas.conf
              {{- end }}
              exec java -Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp /usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar \
                  org.apache.zookeeper.server.quorum.QuorumPeerMain ./zoo.cfg
