#!/bin/sh
# Runs a command under `etcdctl lock`, and appends what it did to $EVENTS.
#
#     report.sh hold COMMAND...     the lock is held while COMMAND runs
#     report.sh write COMMAND...    COMMAND is one write. It exits with 0 if the write was accepted, and with 3 if it was
#                                   fenced off. It may print a number: the write's position in the resource's order.

now() { date +%s.%N; }

# event FUNCTION BEGIN [FIELDS]
event() {
    echo "{\"f\":\"$1\",\"token\":$ETCD_LOCK_REV,\"begin\":$2,\"end\":$(now)${3:+,$3}}" >>"$EVENTS"
}

mode=$1 begin=$(now)
shift
if [ "$mode" = hold ]; then
    event acquire "$begin"
    "$@"
    status=$?
    event release "$(now)"
    # The shell could not run the command: this line is not an event, and fails the test.
    case $status in 126 | 127) echo "cannot run: $*" >>"$EVENTS" ;; esac
    exit 0
fi
seq=$("$@")
status=$?
case $seq in '' | *[!0-9]*) seq=null ;; esac
case $status in
    0) event put "$begin" "\"seq\":$seq" ;;
    3) event put "$begin" '"type":"fail","error":"stale-token"' ;;
    *) event put "$begin" "\"type\":\"info\",\"error\":\"exit status $status\"" ;;
esac
exit "$status"
