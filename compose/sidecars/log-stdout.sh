#!/bin/sh
# Runs a command, and copies its standard output and error to a log file that log-sidecar can save.
# It remains for existing projects. New ones use `container-init --logs-dir`: see docs/log-sidecar/stdout.md.
#
#   container-init -- sh log-stdout.sh FILE COMMAND [ARGUMENT...]
#
# FILE is renamed to FILE.1 when it has LOG_STDOUT_MAX_BYTES bytes, which replaces the previous FILE.1.
# {address} in FILE stands for the container's IP address, so that each replica has its own file. Unlike host names,
# addresses are reused, so deployments do not add files forever.
set -eu

log=$1
shift
max_bytes=${LOG_STDOUT_MAX_BYTES:-50000000}

own_address() {
    host=$(uname -n)
    while read -r address names; do
        case " $names " in
        *" $host "*)
            echo "$address"
            return
            ;;
        esac
    done </etc/hosts
    echo "log-stdout.sh: /etc/hosts has no address for $host; using that name in $log" >&2
    echo "$host"
}

case $log in
*'{address}'*) log=${log%%'{address}'*}$(own_address)${log#*'{address}'} ;;
esac

is_writable() {
    (: >>"$1") 2>/dev/null
}

# An earlier container with another user may own the log. A pattern such as `*.log*` matches the other name too.
if ! is_writable "$log" && is_writable "$log.user$(id -u)"; then
    log=$log.user$(id -u)
    echo "log-stdout.sh: the log is not writable; using $log" >&2
fi

# Discards input until a write to the log succeeds, and fails if the input ends first. The failed write may have left
# half a line, so the next one begins with a line end.
resume() {
    while :; do
        # The dot keeps the shell from removing line ends.
        text=$(dd bs=65536 count=1 2>/dev/null; echo .)
        [ "$text" != . ] || return 1
        printf '\n%s' "${text%.}" 2>/dev/null >>"$log" && return
    done
}

# Appends input to the log, as far as the volume has room. Fails if the last write has failed.
append() {
    [ "$last_status" -ne 0 ] || { cat >>"$log" && return; }
    while resume; do
        cat >>"$log" && return
    done
    return 1
}

# Copies the output of a command to the container's output and to the log.
# `tee -a` alone would stop writing to the log after one failure.
copy() {
    { { "$@" | tee /dev/fd/4 >&3; } 4>&1 | append; } 3>&1
    last_status=$?
}

read_batch() {
    # dd exits after 256 reads (at most 4 MiB), so that the size of the log is checked regularly.
    dd bs=16384 count=256 2>/dev/null
}

copy_and_rotate() {
    # Keep forwarding the container's output if the volume is full.
    set +e
    last_status=0
    while :; do
        copy read_batch

        # The log is rotated only at the end of a line.
        if ! IFS= read -r rest_of_line; then
            copy printf '%s' "$rest_of_line"
            return
        fi
        copy printf '%s\n' "$rest_of_line"

        if [ "$(wc -c <"$log")" -ge "$max_bytes" ]; then
            mv -f "$log" "$log.1"
        fi
    done
}

# A named pipe lets the command replace this shell, so that it gets the signals and sets the exit code.
pipe=
for dir in "$(dirname "$log")" /tmp /dev/shm; do
    candidate=$dir/.$(basename "$log").pipe
    if rm -f "$candidate" 2>/dev/null && mkfifo -m 600 "$candidate" 2>/dev/null; then
        pipe=$candidate
        break
    fi
done
if [ -z "$pipe" ]; then
    echo "log-stdout.sh: no directory is writable, so the output is not copied to $log" >&2
    exec "$@"
fi

# When the command has exited, container-init sends SIGTERM and waits. The copy ends by itself after the last line.
(
    trap '' TERM
    copy_and_rotate <"$pipe" &
)

exec >"$pipe" 2>&1
rm "$pipe"
exec "$@"
