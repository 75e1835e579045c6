#!/bin/bash
# Makes new namespaces into a machine with containerd, a kubelet and kube-proxy. It is PID 1 there.
#
#   machine.sh DIRECTORY CGROUP      DIRECTORY has the machine's name, and its configuration
set -euo pipefail
directory=$1 cgroup=$2
cd "$directory"

# Kubelets that share a tree of cgroups remove each other's pods. So each machine sees only a tree of its own.
enter_cgroups_v1() {
  local controllers path mount own
  while IFS=: read -r _ controllers path; do
    [ -n "$controllers" ] || continue
    mount=$(findmnt --noheadings --first-only --types cgroup --options "$controllers" --output TARGET) || continue
    # A container without a cgroup namespace has its own cgroup mounted as the root.
    [ -d "$mount$path" ] || path=
    own=$mount$path/$cgroup
    mkdir "$own"
    if [ -e "$own/cpuset.cpus" ]; then
      cat "$own/../cpuset.cpus" >"$own/cpuset.cpus"
      cat "$own/../cpuset.mems" >"$own/cpuset.mems"
    fi
    echo $$ >"$own/cgroup.procs"
    echo "$controllers $mount" >>hierarchies
  done <<<"$(cat /proc/self/cgroup)"
}

mount_cgroups_v1() {
  local controllers mount
  mount -t tmpfs tmpfs /sys/fs/cgroup
  while read -r controllers mount; do
    mkdir "$mount"
    mount -t cgroup -o "$controllers" cgroup "$mount"
  done <hierarchies
}

# A cgroup of version 2 that has processes gives no controllers to its children. So the machine's is below the root,
# and its processes are one further down.
enter_cgroups_v2() {
  mkdir "/sys/fs/cgroup/$cgroup"
  echo $$ >"/sys/fs/cgroup/$cgroup/cgroup.procs"
}

mount_cgroups_v2() {
  local controller
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
  mkdir /sys/fs/cgroup/system
  echo $$ >/sys/fs/cgroup/system/cgroup.procs
  for controller in $(</sys/fs/cgroup/cgroup.controllers); do
    echo "+$controller" >/sys/fs/cgroup/cgroup.subtree_control
  done
}

if [ $# -eq 2 ]; then
  [ -e /sys/fs/cgroup/cgroup.controllers ] && version=v2 || version=v1
  "enter_cgroups_$version"
  exec unshare --cgroup "$0" "$directory" "$cgroup" "$version"
fi
umount --recursive --lazy /sys
mount -t sysfs sysfs /sys
"mount_cgroups_$3"

echo "${directory##*/}" >/proc/sys/kernel/hostname
# In memory, because removing the files of three machines from a disk can take a minute. Volumes are on the disk.
for path in /run /var/lib /var/log; do mount -t tmpfs tmpfs "$path"; done

# A kubelet wants these settings, which belong to the whole host. It gets files that say so.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=/run/${setting//\//.}
  echo "${setting#*=}" >"$file"
  mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount --make-rshared /

containerd --config containerd.toml >containerd.log 2>&1 &
until [ -S /run/containerd/containerd.sock ]; do
  kill -0 $!
  sleep 0.1
done
for image in ../*.tar; do
  ctr --namespace k8s.io images import "$image"
done
# Before the API server answers, the two would retry with a backoff.
until [ -e ../api-ready ]; do sleep 0.1; done
kubelet --config kubelet.json --kubeconfig ../kubeconfig --node-ip "$(<address)" >kubelet.log 2>&1 &
kube-proxy --config kube-proxy.json >kube-proxy.log 2>&1 &
wait -n
echo "a program of this machine has ended" >&2
exit 1
