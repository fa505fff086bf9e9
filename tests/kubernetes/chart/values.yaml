image: localhost/schism-agent-etcd:latest
# Whether the members reach each other through a Service of their own, instead of a headless one.
servicePerPod: false
# Seconds between liveness probes. Three failures restart a member, and /health fails without a quorum.
livenessPeriod: 10
