#!/bin/sh
# Shows whether each service of a Compose project works, and exits with 1 if one does not.
# Run it in the project's directory. Arguments, such as `-f FILE` or `-p NAME`, go to `docker compose`.
#
# A service works if all its containers run, pass their health checks, and report no `trouble` in `ctl pod`.
set -eu

config=$(docker compose "$@" config)
services=$(docker compose "$@" config --services | sort)
ids=$(docker compose "$@" ps -aq)
failed=

# One line for each container, except those of `docker compose run`: SERVICE NAME STATE EXIT_CODE HEALTH
containers=$(printf '%s' "$ids" | xargs -r docker inspect -f '
    {{- if ne (index .Config.Labels "com.docker.compose.oneoff") "True" -}}
    {{index .Config.Labels "com.docker.compose.service"}} {{.Name}} {{.State.Status}} {{.State.ExitCode}}
    {{- with index .State "Health"}} {{.Status}}{{end}}{{end}}' | sort)

report() {
    printf '%-8s %s\n' "$1" "$2"
    [ "$1" != trouble ] || failed=yes
}

# A service is meant to exit if another one waits for its completion.
is_awaited() {
    printf '%s\n' "$config" | grep -B1 '^ *condition: service_completed_successfully$' | grep -qx " *$1:"
}

# Prints the path of our binary, if the container runs one that has an admin interface.
managed_binary() {
    start=$(docker inspect -f '{{.Path}} {{join .Args " "}} -- {{join .Config.Env " "}} ' "$1")
    binary=${start%% *}
    case $start in
    "$binary exec "* | *--interface[=\ ]off\ * | *" CONTAINER_INIT_INTERFACE=off "*) return ;;
    esac
    case ${binary##*/} in
    ambassador-proxy | container-init | leader-elector | log-sidecar | metrics-adapter | scatter-gather | workqueue-worker)
        echo "$binary"
        ;;
    esac
}

check_running() {
    name=$1 health=$2
    binary=$(managed_binary "$name")
    if [ -z "$binary" ] || docker exec "$name" "$binary" ctl pod >/dev/null 2>&1; then
        level=ok findings=
    elif findings=$(docker exec "$name" "$binary" ctl pod --allow-warnings 2>&1); then
        level=warning
    else
        level=trouble
    fi

    case $health in
    starting | unhealthy) report trouble "$name is $health" ;;
    *) report "$level" "$name" ;;
    esac
    [ -z "$findings" ] || printf '%s\n' "$findings" | sed 's/^/         /'
}

for service in $services; do
    found=
    while read -r owner name state exit_code health; do
        [ "$owner" = "$service" ] || continue
        found=yes
        name=${name#/}
        case "$state $exit_code" in
        running*) check_running "$name" "$health" ;;
        "exited 0") is_awaited "$service" || report trouble "$name is stopped" ;;
        exited*) report trouble "$name has exited with code $exit_code; see \`docker logs $name\`" ;;
        *) report trouble "$name is $state" ;;
        esac
    done <<END
$containers
END
    [ -n "$found" ] || is_awaited "$service" || report trouble "$service has no container"
done

if [ -n "$failed" ]; then
    echo "Not all services work"
    exit 1
fi
echo "All services work"
