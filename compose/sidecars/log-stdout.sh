#!/bin/sh
# Runs a command, and copies its standard output and error to a log file that log-sidecar can save.
# docs/log-sidecar/stdout.md has a complete Compose file.
#
#   container-init -- sh log-stdout.sh FILE COMMAND [ARGUMENT...]
#
# FILE is renamed to FILE.1 when it has LOG_STDOUT_MAX_BYTES bytes, which replaces the previous FILE.1.
set -eu

log=$1
shift
max_bytes=${LOG_STDOUT_MAX_BYTES:-50000000}

copy_and_rotate() {
    # Keep forwarding the container's output if the volume is full.
    set +e
    while :; do
        # dd exits after 256 reads (at most 4 MiB), so that the size of the log is checked regularly.
        dd bs=16384 count=256 2>/dev/null | tee -a "$log"

        # The log is rotated only at the end of a line.
        if ! IFS= read -r rest_of_line; then
            printf '%s' "$rest_of_line" | tee -a "$log"
            return
        fi
        printf '%s\n' "$rest_of_line" | tee -a "$log"

        if [ "$(wc -c <"$log")" -ge "$max_bytes" ]; then
            mv -f "$log" "$log.1"
        fi
    done
}

# A named pipe lets the command replace this shell, so that it gets the signals and sets the exit code.
pipe=$(dirname "$log")/.$(basename "$log").pipe
rm -f "$pipe"
mkfifo "$pipe"

# When the command has exited, container-init sends SIGTERM and waits. The copy ends by itself after the last line.
(
    trap '' TERM
    copy_and_rotate <"$pipe" &
)

exec >"$pipe" 2>&1
rm "$pipe"
exec "$@"
