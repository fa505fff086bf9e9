# shellcheck shell=sh
# The bug: once it has lost its lock in Redis, it stays idle. With --fixed, it campaigns again.
me=$SCHISM_COPY-$(date +%s%N)
ask() { timeout 1 redis-cli -u "$REDIS_URL" "$@"; }
tick="if redis.call('get', 'lock') ~= ARGV[1] then return 0 end redis.call('expire', 'lock', 3) return redis.call('incr', 'ticks')"
while :; do
    until [ "$(ask set lock "$me" nx ex 3)" = OK ]; do sleep 0.3; done
    echo elected
    while number=$(ask eval "$tick" 0 "$me") && [ "$number" -gt 0 ]; do
        echo "tick $number"
        sleep 0.3
    done
    [ "${1-}" = --fixed ] || exec sleep 86400
done
