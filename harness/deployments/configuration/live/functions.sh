# shellcheck shell=sh
# They only read. Every answer is a line with a word and then bytes in hexadecimal.

answer() {
    printf '%s ' "$1"
    od -An -v -tx1 | tr -d ' \n'
    echo
}

# Whether this host has the programs that the other functions need.
is_usable() {
    echo yes | grep yes | head -c 3 | answer usable
}

# The names and addresses of this host, and the file that may give those addresses further names.
names() {
    { cat /proc/sys/kernel/hostname; hostname -f; grep -B1 '32 host' /proc/net/fib_trie; } 2>/dev/null | answer names
    { cat /etc/hosts; } 2>/dev/null | answer aliases
}

# The command line, environment, state and directory of each process that may be a server, in this host's own network.
processes() {
    grep -lE 'etcd|QuorumPeerMain|ZooKeeperServerMain|patroni|redis-se|valkey-se|nats-server|gnatsd' /proc/[0-9]*/cmdline 2>/dev/null |
        while read -r file; do
            dir=${file%/*}
            # Every user may compare these files, unlike the links in `ns`.
            # shellcheck disable=SC3013
            [ "$dir/net/dev" -ef /proc/self/net/dev ] || continue
            printf %s "${dir#/proc/}" | answer process
            answer arguments <"$file"
            head -c 1 "$dir/environ" >/dev/null 2>&1 && answer environment <"$dir/environ"
            { cat "$dir/stat"; grep '^btime' /proc/stat; } | answer status
            readlink "$dir/cwd" 2>/dev/null | answer directory
        done
}

# files PID PATTERN: the files of that process that match a pattern.
files() {
    root=/proc/$1/root
    # A link within a container's own files leads there only if the roots are the same.
    [ -r "$root/" ] && [ "$(readlink "/proc/$1/ns/mnt")" != "$(readlink /proc/self/ns/mnt)" ] || root=
    dir=${2%/*}
    while [ -n "$dir" ] && [ ! -e "$root$dir" ]; do dir=${dir%/*}; done
    [ -x "$root$dir/" ] || printf %s "$dir" | answer denied
    old_ifs=$IFS IFS=
    for file in "$root"$2; do
        [ -f "$file" ] || continue
        if [ -r "$file" ]; then
            printf %s "${file#"$root"}" | answer path
            stat -L -c %Z "$file" | answer changed
            head -c 1048577 "$file" | answer content
        else
            printf %s "${file#"$root"}" | answer denied
        fi
    done
    IFS=$old_ifs
}

# size DIR: the kilobytes in a directory.
size() {
    timeout 5 du -sk "$1" 2>/dev/null | answer size
}

# ask HOST PORT TEXT [CERTIFICATE KEY]: sends a request that only reads to a server. With the last two, it uses TLS.
ask() {
    if [ $# -gt 3 ]; then
        printf %s "$3" | timeout 5 openssl s_client -quiet -connect "$1:$2" ${4:+-cert "$4" -key "$5"}
    elif command -v bash >/dev/null; then
        # shellcheck disable=SC2016
        printf %s "$3" | timeout 5 bash -c 'exec 3<>"/dev/tcp/$0/$1" && cat >&3 && cat <&3' "$1" "$2"
    else
        { printf %s "$3"; sleep 1; } | nc -w 5 "$1" "$2"
    fi 2>/dev/null | head -c 4000000 | answer reply
}
