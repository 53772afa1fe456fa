#!/bin/sh
# Runs a command as PID 1 of a container, with the limits and the user that the Compose fragments set.
#
#   box NAME MEMORY CPU_PERCENT PIDS COMMAND...
#
# With NAMESPACE=host, the container sees all cgroups, as with --cgroupns=host or in a privileged pod.
# OOM_GROUP=1 makes the kernel kill all its processes at once, as in Kubernetes. WEIGHT is its CPU weight.
group=/sys/fs/cgroup/$NAMESPACE/$1
mkdir -p $group
echo $2 > $group/memory.max
echo "${3}000 100000" > $group/cpu.max
echo $4 > $group/pids.max
echo ${OOM_GROUP:-0} > $group/memory.oom.group
echo ${WEIGHT:-100} > $group/cpu.weight
echo $$ > /tmp/$1.parent
shift 4
set -- /usr/bin/setpriv --reuid 65532 --regid 65532 --clear-groups --no-new-privs --bounding-set -all "$@"
if [ $NAMESPACE = private ]; then
  set -- /usr/bin/unshare --cgroup sh -c 'umount /sys/fs/cgroup && mount -t cgroup2 none /sys/fs/cgroup && exec "$@"' - "$@"
fi
exec /usr/bin/unshare --pid --fork --mount-proc sh -c 'echo 0 > $0/cgroup.procs && exec "$@"' $group "$@"
