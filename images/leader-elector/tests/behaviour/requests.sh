# Functions of the transcripts that use the HTTP API.

# request METHOD PATH MEMBERS [BODY [CURL_OPTION...]]
# Prints the status of a response, and these members of it. The response stays in the file `response`.
request() {
    : >response
    local status=$(curl -s -o response -w '%{http_code}' -X "$1" "127.0.0.1:$P$2" ${4:+-d "$4"} "${@:5}")
    echo "$status" $(jq -c "[$3]" response)
}

# Like `request`, for the admin port.
admin() { P=$((P + 2)) request "$1" "$2" "$3" "$4" -H 'Content-Type: application/json'; }

# stream FILE PATH [CURL_OPTION...]
# Writes server-sent events into a file, and waits for the first.
stream() {
    curl -sN "127.0.0.1:$P$2" "${@:3}" >"$1" 2>&1 &
    echo $! >"$1.pid"
    eventually grep '^data:' "$1"
}

# events FILE COUNT MEMBERS
# Waits for this many events, and prints these members of each.
events() {
    until [ "$(grep -c '^data:' "$1")" -ge "$2" ]; do sleep 0.05; done
    sed -n 's/^data://p' "$1" | head -n "$2" | jq -c "[$3]"
}
