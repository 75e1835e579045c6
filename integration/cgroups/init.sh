#!/bin/sh
# The first process of a guest. The kernel's command line sets `exchange`, a directory that it shares with the host.
set -eu
export PATH=/usr/sbin:/usr/bin:/sbin:/bin

mount -n -t proc proc /proc
mount -n -t sysfs sysfs /sys
mount -n -t cgroup2 cgroup2 /sys/fs/cgroup
echo +memory >/sys/fs/cgroup/cgroup.subtree_control
mkdir /dev/shm
mount -n -t tmpfs tmpfs /dev/shm
ln -s /proc/self/fd /dev/fd

while read -r directory; do
  mount -n -t hostfs -o "$directory" hostfs "$directory"
done <"${exchange:?}/writable"
mount -n /dev/ubda "$exchange/tmp"

# Packets have the size of Ethernet's, and the flags are IFF_UP and IFF_LOOPBACK.
echo 1500 >/sys/class/net/lo/mtu
echo 0x9 >/sys/class/net/lo/flags
# The kernel bounds all sockets together by its memory. These are the bounds of a server with 32 GiB.
echo 383000 511000 766000 >/proc/sys/net/ipv4/tcp_mem
ulimit -n 65536

code=0
sh "$exchange/command" >"$exchange/output" 2>&1 || code=$?
echo $code >"$exchange/code.new"
mv "$exchange/code.new" "$exchange/code"
exec sleep infinity # the host ends the guest
