#!/usr/bin/env bash
# Runs a command with Docker available. If no daemon is running, a private one runs for the duration
# of the command, with its own directory and without a bridge or firewall rules.
set -euo pipefail

if ! docker version >/dev/null 2>&1; then
    dir="$(mktemp -d)"
    # One test uses the socket as a member of its group.
    chmod 711 "$dir"
    export DOCKER_HOST="unix://$dir/socket"
    # The daemon's mounts disappear with its mount namespace. Its data is on a tmpfs, because overlay2 cannot
    # use a container's root file system, and the fallback copies the whole image for each container.
    mkdir "$dir/data"
    # shellcheck disable=SC2016
    unshare --mount sh -c 'mount -t tmpfs none "$0" && exec dockerd "$@"' "$dir/data" \
        --host "$DOCKER_HOST" --data-root "$dir/data" --exec-root "$dir/run" --pidfile "$dir/pid" \
        --bridge none --iptables=false --ip-forward=false >"$dir/log" 2>&1 &
    daemon=$!
    trap 'kill "$daemon" 2>/dev/null && wait "$daemon" || true; rm -rf "$dir"' EXIT
    until docker version >/dev/null 2>&1; do
        if ! kill -0 "$daemon" 2>/dev/null; then
            tail -n 5 "$dir/log" >&2
            echo "cannot start Docker: start it yourself, or run as root (in a container, with --privileged)" >&2
            break
        fi
        sleep 0.5
    done
fi
"$@"
