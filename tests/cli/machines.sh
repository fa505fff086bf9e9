# Six machines on one switch, each with a network, a /var/lib/schism, an sshd and a monotonic clock of its
# own. All of them are in namespaces of which this shell is the first process: they end when its input does.
# $1 is a folder with the host's key `host` and the user's `key.pub`.
set -eu
mount -t tmpfs none /run
mkdir -p /run/sshd /run/netns
mount -t tmpfs none /var/lib
mkdir /var/lib/schism
# Each machine has its own /etc/schism.
mkdir /run/etc
ln -s /var/lib/schism /run/etc/schism
mount -t overlay none -o lowerdir=/run/etc:/etc /etc

# Ada and Ida may become root without a password, Eve may not.
{ cat /etc/passwd; echo 'ada:*:4001:4001::/:/bin/sh'; echo 'eve:*:4002:4002::/:/bin/sh'; echo 'ida:*:4003:4003::/:/bin/sh'; } >/run/passwd
echo 'ada, ida ALL=(root) NOPASSWD: ALL' >/run/sudoers
chmod 440 /run/sudoers
mount --bind /run/passwd /etc/passwd
mount --bind /run/sudoers /etc/sudoers

cp "$1/host" /run/host
cp "$1/key.pub" /run/keys
chmod 600 /run/host
cat >/run/sshd.conf <<END
HostKey /run/host
PidFile none
AuthorizedKeysFile /run/keys
TrustedUserCAKeys /run/keys
StrictModes no
UsePAM no
MaxStartups 50
ForceCommand echo Output of a shell startup file; eval "\$SSH_ORIGINAL_COMMAND"
END

# Ida's machines are an hour ahead.
mkdir /run/late
printf '#!/bin/sh\necho $(($(/bin/date +%%s) + 3600))\n' >/run/late/date
chmod +x /run/late/date
cat >>/run/sshd.conf <<END
Match User ida
    SetEnv PATH=/run/late:/usr/bin:/bin
END

ip link set lo up
ip link add br0 type bridge
ip addr add 10.77.0.100/24 dev br0
ip link set br0 up
# Like a cloud network, the switch carries only the hosts' own addresses and clears DSCP.
nft -f - <<END
table bridge cloud {
    chain forward {
        type filter hook forward priority 0
        ip saddr != 10.77.0.0/24 drop
        ip daddr != 10.77.0.0/24 drop
        ip dscp set 0
    }
}
END
for i in 1 2 3 4 5 6; do
    ip netns add "m$i"
    ip link add "p$i" type veth peer name eth0 netns "m$i"
    ip link set "p$i" master br0 up
    ip -n "m$i" link set lo up
    ip -n "m$i" addr add "10.77.0.$i/24" dev eth0
    ip -n "m$i" link set eth0 up
    ip netns exec "m$i" sh -c 'cd /proc/sys/net/ipv4 && echo 0 >ip_forward && echo 1 >conf/all/rp_filter'
    mkdir "/run/m$i"
    ip netns exec "m$i" unshare --time --monotonic "${i}0000" --boottime "${i}0000" --fork sh -c \
        "mount --bind /run/m$i /var/lib/schism && exec $(command -v sshd) -D -e -f /run/sshd.conf" \
        2>"/run/m$i.log" &
done
echo ready
# The shell remains, to collect orphans.
cat >/dev/null
