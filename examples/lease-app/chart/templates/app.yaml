apiVersion: v1
kind: ConfigMap
metadata: {name: program}
data:
  app.py: {{ .Files.Get "app.py" | quote }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: resource}
data: {token: "0"}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: app}
spec: {leaseTransitions: 0}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: app}
rules: [{apiGroups: ["", coordination.k8s.io], resources: [configmaps, leases], verbs: [get, update]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: app}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: app}
subjects: [{kind: ServiceAccount, name: default}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: app}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: app}}
  template:
    metadata: {labels: {app: app}}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {runAsNonRoot: true, runAsUser: 1001, seccompProfile: {type: RuntimeDefault}}
      volumes: [{name: program, configMap: {name: program}}]
      containers:
        - name: app
          image: {{ .Values.image }}
          imagePullPolicy: IfNotPresent
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: program, mountPath: /program}]
          command: [python3, -u, /program/app.py {{ if .Values.fenced }}, --fenced{{ end }}]
