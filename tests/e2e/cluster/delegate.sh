#!/bin/sh
# Usage: delegate.sh CGROUP COMMAND...
#
# With cgroup v2, only a cgroup without processes can give controllers to its children. So the command runs in the
# child `init` of the node's cgroup. With cgroup v1, it stays where it is.
set -eu
cgroup=$1
shift
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    mkdir -p "$cgroup/init"
    echo $$ >"$cgroup/init/cgroup.procs"
    for parent in "${cgroup%/*}" "$cgroup"; do
        for controller in $(cat "$parent/cgroup.controllers"); do
            echo "+$controller" >"$parent/cgroup.subtree_control"
        done
    done
fi
exec "$@"
