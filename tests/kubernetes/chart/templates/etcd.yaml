{{- $domain := printf "%s%s.svc.cluster.local" (ternary "" "etcd." .Values.servicePerPod) .Release.Namespace }}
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
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd}
spec:
  serviceName: etcd
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: etcd}}
  template:
    metadata: {labels: {app: etcd}}
    spec:
      enableServiceLinks: false
      terminationGracePeriodSeconds: 2
      securityContext: {runAsNonRoot: true, runAsUser: 1001, runAsGroup: 1001, seccompProfile: {type: RuntimeDefault}}
      volumes: [{name: data, emptyDir: {}}]
      containers:
        - name: etcd
          image: {{ .Values.image }}
          imagePullPolicy: Never
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
          command:
            - etcd
            - --name=$(POD)
            - --data-dir=/data/etcd
            - --listen-client-urls=http://0.0.0.0:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --advertise-client-urls=http://$(POD).{{ $domain }}:2379
            - --initial-advertise-peer-urls=http://$(POD).{{ $domain }}:2380
            - --initial-cluster={{ range $index := until 3 }}{{ if $index }},{{ end }}etcd-{{ $index }}=http://etcd-{{ $index }}.{{ $domain }}:2380{{ end }}
          volumeMounts: [{name: data, mountPath: /data}]
          startupProbe: {httpGet: {path: /health, port: 2379}, periodSeconds: 1, timeoutSeconds: 2, failureThreshold: 90}
          livenessProbe: {httpGet: {path: /health, port: 2379}, periodSeconds: {{ .Values.livenessPeriod }}, timeoutSeconds: 2}
