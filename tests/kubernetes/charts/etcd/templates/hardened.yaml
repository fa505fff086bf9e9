{{- if .Values.hardened }}
apiVersion: v1
kind: Secret
metadata: {name: etcd}
stringData: {root-password: {{ randAlphaNum 16 | quote }}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: etcd}
spec:
  podSelector: {matchLabels: {app: etcd}}
  ingress: [{ports: [{port: 2379}, {port: 2380}]}]
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: etcd}
spec: {hard: {requests.cpu: 200m, limits.memory: 1Gi}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: enable-authentication
  annotations: {helm.sh/hook: post-install, helm.sh/hook-delete-policy: hook-succeeded}
spec:
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsNonRoot: true, runAsUser: 1001, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: etcdctl
          image: {{ .Values.image }}
          imagePullPolicy: Never
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {memory: 128Mi}}
          env:
            - {name: ETCDCTL_ENDPOINTS, value: "etcd-0.etcd.{{ .Release.Namespace }}.svc.cluster.local:2379"}
            - {name: PASSWORD, valueFrom: {secretKeyRef: {name: etcd, key: root-password}}}
          command:
            - sh
            - -ec
            - until etcdctl endpoint health; do sleep 0.5; done; etcdctl user add "root:$PASSWORD"; etcdctl auth enable
{{- end }}
