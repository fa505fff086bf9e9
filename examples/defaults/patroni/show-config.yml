# What `patronictl show-config` prints for a cluster whose dynamic configuration was never edited.
loop_wait: 10
retry_timeout: 10
ttl: 30
