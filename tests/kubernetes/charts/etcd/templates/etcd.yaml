{{- $domain := printf "%s%s.svc.cluster.local" (ternary "" "etcd." .Values.servicePerPod) .Release.Namespace }}
{{- $scheme := ternary "https" "http" .Values.tls }}
{{- if .Values.servicePerPod }}
{{- range $index := until 3 }}
apiVersion: v1
kind: Service
metadata: {name: etcd-{{ $index }}}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: etcd-{{ $index }}}
  ports: [{name: peer, port: 2380}]
---
{{- end }}
{{- end }}
apiVersion: v1
kind: Service
metadata: {name: etcd}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: etcd}
  ports: [{name: peer, port: 2380}]
---
{{- if .Values.persistent }}
{{- range $index := until 3 }}
apiVersion: v1
kind: PersistentVolume
metadata: {name: {{ $.Release.Namespace }}-{{ $index }}}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  claimRef: {namespace: {{ $.Release.Namespace }}, name: data-etcd-{{ $index }}}
  hostPath: {path: /var/lib/volumes}
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node{{ add1 $index }}]}]}]}
---
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd}
spec:
  serviceName: etcd
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: etcd}}
  {{- if .Values.persistent }}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  {{- end }}
  template:
    metadata: {labels: {app: etcd}}
    spec:
      enableServiceLinks: false
      terminationGracePeriodSeconds: 2
      securityContext: {runAsNonRoot: true, runAsUser: 1001, runAsGroup: 1001, seccompProfile: {type: RuntimeDefault}}
      volumes:
        - {name: tls, secret: {secretName: tls, optional: true}}
        {{- if not .Values.persistent }}
        - {name: data, emptyDir: {}}
        {{- end }}
      {{- if .Values.initSeconds }}
      initContainers:
        - name: wait
          image: {{ .Values.image }}
          imagePullPolicy: Never
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          command: [sleep, "{{ .Values.initSeconds }}"]
      {{- end }}
      containers:
        - name: etcd
          image: {{ .Values.image }}
          imagePullPolicy: Never
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: {{ eq .Values.dataDir "/data" }}, capabilities: {drop: [ALL]}}
          env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
          {{- if .Values.hardened }}
          resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {memory: 256Mi}}
          {{- end }}
          command:
            - etcd
            - --name=$(POD)
            - --data-dir={{ .Values.dataDir }}/{{ .Release.Namespace }}
            - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
            - --listen-metrics-urls=http://0.0.0.0:2381
            {{- if .Values.tls }}
            - --client-cert-auth
            - --trusted-ca-file=/tls/ca.crt
            - --cert-file=/tls/server.crt
            - --key-file=/tls/server.key
            {{- end }}
            - --listen-peer-urls=http://0.0.0.0:2380
            - --advertise-client-urls={{ $scheme }}://$(POD).{{ $domain }}:2379
            - --initial-advertise-peer-urls=http://$(POD).{{ $domain }}:2380
            - --initial-cluster={{ range $index := until 3 }}{{ if $index }},{{ end }}etcd-{{ $index }}=http://etcd-{{ $index }}.{{ $domain }}:2380{{ end }}
          volumeMounts: [{name: data, mountPath: /data}, {name: tls, mountPath: /tls}]
          startupProbe: {httpGet: {path: /health, port: 2381}, periodSeconds: 1, timeoutSeconds: 2, failureThreshold: 90}
          livenessProbe: {httpGet: {path: /health, port: 2381}, periodSeconds: {{ .Values.livenessPeriod }}, timeoutSeconds: 2}
          readinessProbe: {httpGet: {path: /health, port: 2381}, periodSeconds: 2, timeoutSeconds: 1, failureThreshold: 2}
