# Functions for the commands of transcripts. The test ends a command that waits for too long.

# Repeats a command until it succeeds.
eventually() { until "$@" >/dev/null 2>&1; do sleep 0.05; done; }

# Starts an image in the background, with its probes at port $P+1 and its admin interface at $P+2, and waits until it
# is ready. Its output is in image.log.
start() {
    "$1" --probe-addr "127.0.0.1:$((P + 1))" --admin-addr "127.0.0.1:$((P + 2))" "${@:2}" >image.log 2>&1 &
    echo $! >image.pid
    eventually curl -sf "127.0.0.1:$((P + 1))/readyz"
}

# Stops the image that `start` has started, and waits for its last thread, which keeps the ports open.
stop() {
    kill "$(cat image.pid)"
    while grep -qs '^State:.[^ZX]' /proc/"$(cat image.pid)"/task/*/status; do sleep 0.05; done
}

# Runs a command, discards its output, and prints its exit code.
code() {
    "$@" >/dev/null 2>&1
    echo "exit $?"
}

if [ -e functions.sh ]; then source ./functions.sh; fi
