# Takes the lock of a job as its first step, and notes the token with which it has run. Ends if nothing listens.
set -e
while :; do
    exec 3<>/dev/tcp/127.0.0.1/4040
    printf 'POST /v1/elections/job/acquire HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}' >&3
    answer=$(cat <&3)
    if [[ $answer =~ \"leader\":true.*\"token\":([0-9]+) ]]; then
        echo "${BASH_REMATCH[1]}" >> /results/tokens
        exec sleep infinity
    fi
    sleep 0.5
done
