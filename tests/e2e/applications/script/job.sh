# Acquires the job's lock first, and records the fencing token. Exits if nothing is listening.
set -e
while :; do
    exec 3<>/dev/tcp/127.0.0.1/4040
    printf 'POST /v1/elections/job/acquire HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}' >&3
    response=$(cat <&3)
    if [[ $response =~ \"leader\":true.*\"token\":([0-9]+) ]]; then
        echo "${BASH_REMATCH[1]}" >> /results/tokens
        exec sleep infinity
    fi
    sleep 0.5
done
