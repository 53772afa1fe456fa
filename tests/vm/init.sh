#!/bin/busybox sh
# PID 1 of the virtual machine: mounts the file systems, and runs each file in /checks in an empty directory.
/bin/busybox --install -s /bin
export PATH=/usr/bin:/bin AWS_METADATA_ENDPOINT=http://127.0.0.1:1
mount -t proc none /proc
mount -t sysfs none /sys
mount -t devtmpfs none /dev
mkdir /dev/shm
mount -t tmpfs none /dev/shm
mount -t tmpfs none /tmp
mount -t cgroup2 none /sys/fs/cgroup
echo '+memory +cpu +pids' > /sys/fs/cgroup/cgroup.subtree_control
echo 1 > /proc/sys/kernel/yama/ptrace_scope
echo 2 > /proc/sys/fs/protected_regular
for kind in fifos hardlinks symlinks; do echo 1 > /proc/sys/fs/protected_$kind; done
echo always > /sys/kernel/mm/transparent_hugepage/enabled
ln -s /proc/self/fd/1 /dev/stdout
insmod /modules/inet_diag.ko*
insmod /modules/tcp_diag.ko*
ip link set lo up
umask 0
. /etc/functions.sh

echo "Linux $(uname -r), $(nproc) CPUs, huge pages: $(cat /sys/kernel/mm/transparent_hugepage/enabled)"
for NAMESPACE in $(cat /etc/namespaces); do
  export NAMESPACE
  mkdir /sys/fs/cgroup/$NAMESPACE
  echo '+memory +cpu +pids' > /sys/fs/cgroup/$NAMESPACE/cgroup.subtree_control
  for image in $(ls /checks | sed 's/.sh$//'); do
    export HOME=/tmp/$NAMESPACE-$image
    mkdir $HOME
    cd $HOME
    . /checks/$image.sh < /dev/null
  done
done
echo finished
poweroff -f
