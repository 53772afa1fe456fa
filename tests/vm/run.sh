#!/bin/bash
# Runs the binaries in a virtual machine with Debian's kernel, and the kernel settings of an ordinary host: cgroup v2,
# kernel.yama.ptrace_scope=1, systemd's fs.protected_*, and transparent huge pages on `always`.
#
#   tests/vm/run.sh SUITE BINARY_DIRECTORY [IMAGE...]
#
# The suite `cgroups` has 2 CPUs, and tests how the binaries handle limits, with and without a cgroup namespace.
# In `large-host`, each image does its main job on 32 CPUs, within the limits of the files that we ship.
# BINARY_DIRECTORY comes from `cargo xtask dist` or `candidate`. Without names, all images of the suite are tested.
#
# The machine is emulated, and has no network device and no disk. It needs x86_64 and the Debian packages
# qemu-system-x86, busybox-static, redis-server, nginx, logrotate and util-linux.
#
#   KERNEL  A kernel package (.deb). The default is Debian's current cloud kernel, which is downloaded: by apt
#           on Debian, and elsewhere in a container of DEBIAN_IMAGE [debian:12-slim].
#
# Prints one line for each check. Exit code: 0 if all pass, 1 if one fails, 2 if the run did not finish.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
here=$(dirname "$(realpath "$0")")
root=$here/../..
case ${1:-}:${2:+directory} in
  cgroups:directory) cpus=2 namespaces='private host' programs='redis-server redis-cli' ;;
  large-host:directory) cpus=32 namespaces=private programs='redis-server redis-cli nginx logrotate' ;;
  *) echo "usage: $0 cgroups|large-host BINARY_DIRECTORY [IMAGE...]" >&2; exit 2 ;;
esac
suite=$here/$1
binaries=$(realpath "$2")
shift 2
images=${*:-$(basename -s .sh "$suite"/*.sh | xargs)}
package=${KERNEL:+$(realpath "$KERNEL")}

for program in qemu-system-x86_64 busybox $programs; do
  if ! command -v $program > /dev/null; then
    echo "$program is missing; the head of $0 lists the packages to install" >&2
    exit 2
  fi
done

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

if [ -z "$package" ]; then
  download='apt-get download -qq $(apt-cache depends linux-image-cloud-amd64 | awk "/Depends:/ && !found++ {print \$2}")'
  if apt-cache show linux-image-cloud-amd64 2> /dev/null | grep '^Depends:' > /dev/null; then
    sh -c "$download"
  else
    # Other systems, such as Ubuntu on GitHub's runners, have neither this package nor the keys of Debian's archive.
    docker run --rm "${DEBIAN_IMAGE:-debian:12-slim}" \
      sh -ec "cd /tmp; { apt-get update -qq; $download; } >&2; cat linux-image-*.deb" > kernel.deb
  fi
  package=$(echo ./*.deb)
fi
mkdir -p kernel guest/{bin,usr/bin,proc,sys,dev,tmp,etc,modules,checks}
dpkg-deb --fsys-tarfile "$package" | tar -x -C kernel --wildcards '*/vmlinuz-*' '*/inet_diag.ko*' '*/tcp_diag.ko*'
find kernel -name '*_diag.ko*' -exec cp {} guest/modules \;

cp "$(command -v busybox)" guest/bin/busybox
for name in bash unshare nsenter setpriv $programs; do
  file=$(command -v $name)
  cp -L "$file" guest/usr/bin/
  ldd "$file" | grep -o '/[^ ]*' | xargs cp -Lu --parents -t guest
done
for image in $images; do
  if [ ! -e "$suite/$image.sh" ]; then
    echo "$image has no checks in $suite" >&2
    continue
  fi
  cp "$suite/$image.sh" guest/checks/
  cp "$binaries/$image" guest/usr/bin/
done
cp "$here/init.sh" guest/init
cp "$here/box.sh" guest/usr/bin/box
cp "$here/functions.sh" guest/etc/
echo '127.0.0.1 localhost' > guest/etc/hosts
echo "$namespaces" > guest/etc/namespaces
printf '%s\n' root:x:0:0::/:/bin/sh nginx:x:101:101::/:/bin/false > guest/etc/passwd
printf '%s\n' root:x:0: nginx:x:101: > guest/etc/group
mkdir guest/shipped
cp -R "$root/kubernetes" guest/shipped/
cp -R "$root/compose/sidecars" guest/shipped/
chmod -R a+rX guest
if [[ " $images " = *" log-sidecar "* ]]; then
  # A new volume gets the mode of the image's directory.
  cp -R --preserve=mode "$binaries/images/log-sidecar/shared-logs/." guest/
fi
(cd guest && find . | busybox cpio -o -H newc -R 0:0 2> /dev/null) > initramfs

# Without rdrand, an older kernel has no entropy in this machine, and programs wait for random numbers.
timeout 1500 qemu-system-x86_64 -accel tcg,thread=single -cpu qemu64,+rdrand -smp $cpus -m 3072 \
  -nodefaults -nic none -display none -serial stdio -no-reboot \
  -kernel kernel/boot/vmlinuz-* -initrd initramfs -append 'console=ttyS0 loglevel=1 panic=-1 mitigations=off' \
  < /dev/null | stdbuf -oL tr -d '\r' | tee results || true
grep -q '^finished' results || exit 2
failed=$(grep -c '^FAIL' results || true)
echo "$(grep -c '^ok' results) passed, $failed failed"
[ "$failed" = 0 ]
