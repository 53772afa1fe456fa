# Part of cluster.sh: provides images, because the node reaches no registry.

build_pause_image() {
    local root=$DIR/images/pause/root
    mkdir -p "$root"
    cc -Os -static -o "$root/pause" "$HERE/pause.c"
    pack_image pause "$PAUSE_IMAGE" '{"Entrypoint":["/pause"],"User":"65535:65535"}'
}

# A small image for the applications and servers of tests, with programs of this machine.
build_tools_image() {
    local root=$DIR/images/tools/root program library applet
    mkdir -p "$root"/{bin,tmp}
    for program in bash busybox redis-cli redis-server; do
        cp "$(command -v $program)" "$root/bin/$program"
        # ldd fails for a static program.
        for library in $(ldd "$root/bin/$program" 2>/dev/null | grep -o '/[^ ]*' || true); do
            cp --parents "$library" "$root"
        done
    done
    for applet in $(busybox --list); do
        [ -e "$root/bin/$applet" ] || ln -s busybox "$root/bin/$applet"
    done
    pack_image tools "$TOOLS_IMAGE" '{"Env":["PATH=/bin"]}'
}

# pack_image SUBDIR NAME SETTINGS
# Turns DIR/images/SUBDIR/root into DIR/images/SUBDIR.tar, in the format of `docker save`.
pack_image() {
    local work=$DIR/images/$1
    tar -C "$work/root" --mode=a+rX -cf "$work/layer.tar" .
    printf '{"architecture":"%s","os":"linux","config":%s,"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
        "$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')" "$3" \
        "$(sha256sum <"$work/layer.tar" | cut -d ' ' -f 1)" >"$work/config.json"
    printf '[{"Config":"config.json","RepoTags":["%s"],"Layers":["layer.tar"]}]' "$2" >"$work/manifest.json"
    tar -C "$work" -cf "$work.tar" manifest.json config.json layer.tar
    rm -r "$work"
}

# load_image NAME IMAGE
# Gives an image of Docker this name on the node. Each image is copied once, however many names it has.
load_image() {
    local ctr=("$DIR/bin/on-node" ctr -n k8s.io) id copy
    id=$(docker image inspect --format '{{.Id}}' "$2")
    copy=cluster.local/copy:${id#sha256:}

    # Tests that run at the same time may need the same image.
    exec 9>"$DIR/images/$id.lock"
    flock 9
    if [ ! -e "$DIR/images/$id" ]; then
        docker save "$2" | "${ctr[@]}" images import - >/dev/null
        "${ctr[@]}" images tag --force "$(full_name "$2")" "$copy" >/dev/null
        full_name "$2" >"$DIR/images/$id"
    fi
    if ! grep -qxF "$(full_name "$1")" "$DIR/images/$id"; then
        "${ctr[@]}" images tag --force "$copy" "$(full_name "$1")" >/dev/null
        full_name "$1" >>"$DIR/images/$id"
    fi
    exec 9>&-
}

# Prints the name of an image as containerd stores it.
full_name() {
    local name=$1
    [[ ${name##*/} == *:* ]] || name=$name:latest
    case $name in
        *.*/* | localhost/*) echo "$name" ;;
        */*) echo "docker.io/$name" ;;
        *) echo "docker.io/library/$name" ;;
    esac
}
