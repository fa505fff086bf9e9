# Whether the members reach each other through a Service of their own, instead of a headless one.
servicePerPod: false
# Seconds between liveness probes. Three failures restart a member, and /health fails without a quorum.
livenessPeriod: 10
# Whether clients need TLS and a certificate, from the Secret `tls`.
tls: false
# Whether a member keeps its data when its pod is replaced.
persistent: true
# How long an init container delays a new pod.
initSeconds: 0
# Whether the release has a root password in a Secret, admits only etcd's TCP ports, and has a resource quota.
hardened: false
# Where a member keeps its data. Only /data is a volume.
dataDir: /data
