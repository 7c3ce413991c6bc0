#!/bin/bash
# Process 1 of a private Docker engine's namespaces: engine.sh FOLDER. It exits when its stdin closes.
#
# The engine sees the machine's files, so it can mount a test's folder. It writes only its socket there. Everything else
# is on a tmpfs, which disappears with the namespaces.
set -euo pipefail
folder=$1
[ $$ = 1 ] || { echo "engine.sh must be process 1 of new namespaces. Start it through supervisor.py." >&2; exit 2; }

mount -t tmpfs tmpfs /run

# Kernel settings are read-only, except those of this network namespace.
hierarchies=$(findmnt --raw --noheadings --types cgroup,cgroup2 --output TARGET,FSTYPE,FS-OPTIONS)
umount --lazy /sys
mount -t sysfs sysfs /sys
for path in /proc/sys/net /sys/devices/virtual/net; do mount --bind "$path" "$path"; done
mount --rbind /proc/sys /proc/sys
for path in /proc/sys /sys; do mount -o remount,bind,ro "$path"; done

# Mounted afresh, each hierarchy starts at the engine's own cgroup.
mount -t tmpfs tmpfs /sys/fs/cgroup
while read -r target type options; do
    [[ $target = /sys/fs/cgroup/* ]] || continue
    [ "$type" = cgroup ] || options=rw # Those of cgroup v2 apply to the whole machine.
    mkdir "$target"
    mount -t "$type" -o "$options" "$type" "$target"
done <<<"$hierarchies"

# The engine's host has a name server and a search domain, whatever this machine has. No route leads to that server.
printf 'nameserver 192.0.2.53\nsearch host.example\noptions attempts:1\n' >/run/resolv.conf
resolver=$(realpath --canonicalize-missing /etc/resolv.conf)
[[ $resolver != /run/* ]] || install -D /dev/null "$resolver"
mount --bind /run/resolv.conf "$resolver"
ip link set lo up

cat >/run/containerd.toml <<'END'
version = 2
root = "/run/containerd-data"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
END
echo '{}' >/run/daemon.json
containerd --config /run/containerd.toml &
dockerd --host "unix://$folder/docker.sock" --config-file /run/daemon.json --data-root /run/docker-data \
    --containerd /run/containerd/containerd.sock --iptables=false --ip6tables=false --ip-forward=false --ip-masq=false &
cat <&0 &
wait -n
