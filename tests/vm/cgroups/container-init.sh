# Checks container-init: cgroup metrics, OOM kills, the limit of processes, and stacks without ptrace.

echo hello > index.html
box init 64M 50 32 container-init --ready http://127.0.0.1:8000/ --restart on-failure -- \
  sh -c "if rm hog 2> /dev/null; then exec $hog; fi; exec httpd -f -p 127.0.0.1:8000" > init.log 2>&1 &
ready 9671
check 'memory limit' 'memory_limit_bytes 67108864' get http://127.0.0.1:9671/metrics
check 'memory in use' 'cgroup_memory_bytes [1-9]' get http://127.0.0.1:9671/metrics
check 'CPU throttling' 'throttled_seconds_total [0-9]' get http://127.0.0.1:9671/metrics
# Some kernels, such as 5.10, do not expose what a thread is waiting for.
if [ "$(cat /proc/1/wchan)" != 0 ]; then
  check 'threads say what they wait for' 'a new connection' inside init container-init ctl threads
fi
# A thread that is running at this moment has no stack without ptrace.
for try in 1 2 3; do inside init container-init ctl threads --native; done > native.txt
check 'native stacks' '^ +[^ ]*busybox' grep -A 2 -E '^(httpd|exe|busybox)' native.txt
check 'a profile is made, or the message names SYS_PTRACE' 'exit code 0|SYS_PTRACE' inside init container-init ctl profile --seconds 1
inside init container-init ctl pause > /dev/null 2>&1
check 'a pause stops the program' '^T.*httpd' inside init ps -o stat,args
inside init container-init ctl resume > /dev/null
touch hog
check 'ctl signal' 'sent SIGKILL' inside init container-init ctl signal KILL
for try in $(seq 40); do get http://127.0.0.1:8000/ > /dev/null 2>&1 && break; sleep 1; done
check 'OOM kill in the metrics' 'oom_kills_total 1' get http://127.0.0.1:9671/metrics
check 'OOM kill in the status' 'memory' inside init container-init ctl status
check stop 'exit code 143' stop init
check 'OOM kill in the log' memory box oom 64M 50 32 container-init -- $hog

box few 64M 50 12 container-init --save exec:true -- sh -c 'sleep 4; for i in 1 2 3; do sleep 2 & done; wait' > few.log 2>&1 &
check 'with 12 processes and a hook, the program can start 3' 'exit code 0' wait $!
box pod 32M 50 32 container-init --idle > pod.log 2>&1 &
sleep 4
check 'healthcheck of the pod' 'exit code 0' inside pod container-init healthcheck
check 'stop of the pod' 'exit code 0' stop pod
box install 64M 50 32 container-init install $PWD/tools > /dev/null 2>&1
for tool in tini dumb-init catatonit; do
  check $tool 'exit code 7' box $tool 32M 50 32 tools/$tool -- sh -c 'exit 7'
done
