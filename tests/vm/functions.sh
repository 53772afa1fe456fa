# Functions for the files in cgroups/ and large-host/. NAME is the name of a container that `box` has started.

first_process() { parent=$(cat /tmp/$1.parent); tr -d ' ' < /proc/$parent/task/$parent/children; }

# inside NAME COMMAND: like `docker exec`.
inside() {
  target=$(first_process $1) group=/sys/fs/cgroup/$NAMESPACE/$1
  shift
  sh -c 'echo 0 > $0/cgroup.procs && exec "$@"' $group /usr/bin/nsenter -t $target -p -m -C -w -S 65532 -G 65532 "$@"
}
get() { timeout 60 wget -qO- "$@"; }
ready() { for poll in $(seq 60); do get http://127.0.0.1:$1/readyz > /dev/null 2>&1 && return; sleep 0.5; done; }

# check TEXT PATTERN COMMAND: passes if the output of the command matches.
check() {
  text=$1 pattern=$2
  shift 2
  "$@" > /tmp/output 2>&1
  echo "exit code $?" >> /tmp/output
  if grep -Eq "$pattern" /tmp/output; then
    echo "ok   $NAMESPACE $image: $text"
  else
    echo "FAIL $NAMESPACE $image: $text"
    tail -n 12 /tmp/output | cut -c 1-260 | sed 's/^/       /'
    dmesg | grep 'Killed process' | tail -n 2 | cut -c 1-260 | sed 's/^/       kernel: /'
  fi
}
stop() { kill -${2:-TERM} $(first_process $1); wait $(cat /tmp/$1.parent); }

# manage NAME PROGRAM: the commands that all images share, and the stop.
manage() {
  check healthcheck 'exit code 0' inside $1 $2 healthcheck
  check 'threads have stacks' '(tokio|std|mio)::' inside $1 $2 ctl threads
  check profile 'exit code 0' inside $1 $2 ctl profile --seconds 1
  check 'round-trip times' '"rtt_us_median": ?[1-9]' inside $1 $2 ctl --json network
  check pause 'exit code 0' inside $1 $2 ctl pause
  check resume 'exit code 0' inside $1 $2 ctl resume
  check 'the limit of processes was never reached' '^max 0' cat /sys/fs/cgroup/$NAMESPACE/$1/pids.events
  check stop 'exit code 0' stop $1
  grep -E 'WARN|ERROR' $1.log | cut -c 1-260 | head -n 3 | sed 's/^/     log: /'
}

# limits MANIFEST [N]: the arguments for `box` of the current image. The memory is the Nth limit in that file of
# kubernetes/. As in a pod, all CPUs may be used. The number of processes is that of the Compose fragment.
limits() {
  memory=$(sed -n 's/.*limits: {memory: \([0-9]*\)Mi}.*/\1M/p' /shipped/kubernetes/$1 | sed -n ${2:-1}p)
  echo "$memory $(nproc)00 $(sed -n 's/.*pids_limit: //p' /shipped/sidecars/$image.yml)"
}

# within_limits NAME: the container has met none of its limits.
within_limits() {
  cgroup=/sys/fs/cgroup/$NAMESPACE/$1
  peak="$(($(cat $cgroup/memory.peak) / 1048576)) of $(($(cat $cgroup/memory.max) / 1048576)) MiB"
  check "$1 has peaked at $peak" '^oom 0' cat $cgroup/memory.events
  check "$1 has never reached its limit of processes" '^max 0' cat $cgroup/pids.events
}

# declines_huge_pages NAME: the container's first process has at most the two that mimalloc touches before `main`.
declines_huge_pages() {
  check "$1 declines huge pages" '^AnonHugePages: +(0|2048|4096) kB' grep AnonHuge /proc/$(first_process $1)/smaps_rollup
}

# A command that needs 100 MB of memory.
hog='dd if=/dev/zero of=/dev/null bs=100M count=1'
