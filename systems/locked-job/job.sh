#!/bin/sh
# An example job that updates a key in etcd until a write fails. With the argument `fenced`, each write is a transaction
# that requires the job's lock to still exist.

if [ "${1:-}" != write ]; then
    while sh report.sh write sh job.sh write "${1:-}"; do sleep 0.25; done
    exit
fi
reply=$({
    [ "$2" != fenced ] || echo "create(\"$ETCD_LOCK_KEY\") > \"0\""
    printf '\nput result %s\n\n\n' "$ETCD_LOCK_REV"
} | etcdctl txn --command-timeout 1h -w fields) || exit 1
case $reply in *'"Succeeded" : true'*) ;; *) exit 3 ;; esac
echo "$reply" | sed -n '/^"Revision" : /{s///p;q;}'
