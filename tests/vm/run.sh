#!/bin/bash
# Runs the binaries in a virtual machine with Debian's kernel, cgroup v2 and kernel.yama.ptrace_scope=1.
#
#   tests/vm/run.sh BINARY_DIRECTORY [IMAGE...]
#
# The machine is emulated, and has no network device and no disk. Without names, all images in checks/ are tested.
# Needs x86_64 and the Debian packages qemu-system-x86, busybox-static, redis-server and util-linux.
#
#   KERNEL      A kernel package (.deb). The default is Debian's current cloud kernel, which is downloaded.
#   NAMESPACES  "private" runs containers with a cgroup namespace, "host" without one. The default is both.
#
# Prints one line for each check. Exit code: 0 if all pass, 1 if one fails, 2 if the run did not finish.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
binaries=$(realpath "${1:?usage: $0 BINARY_DIRECTORY [IMAGE...]}")
shift
images=${*:-$(basename -s .sh "$here"/checks/*.sh | xargs)}
package=${KERNEL:+$(realpath "$KERNEL")}

for program in qemu-system-x86_64 busybox redis-server; do
  if ! command -v $program > /dev/null; then
    echo "$program is missing; install qemu-system-x86, busybox-static and redis-server" >&2
    exit 2
  fi
done

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

if [ -z "$package" ]; then
  apt-get download -qq "$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends:/ && !found++ {print $2}')"
  package=$(echo ./*.deb)
fi
mkdir -p kernel guest/{bin,usr/bin,proc,sys,dev,tmp,etc,modules,checks}
dpkg-deb --fsys-tarfile "$package" | tar -x -C kernel --wildcards '*/vmlinuz-*' '*/inet_diag.ko*' '*/tcp_diag.ko*'
find kernel -name '*_diag.ko*' -exec cp {} guest/modules \;

cp "$(command -v busybox)" guest/bin/busybox
for name in bash unshare nsenter setpriv redis-server redis-cli; do
  file=$(command -v $name)
  cp -L "$file" guest/usr/bin/
  ldd "$file" | grep -o '/[^ ]*' | xargs cp -Lu --parents -t guest
done
for image in $images; do
  if [ ! -e "$here/checks/$image.sh" ]; then
    echo "$image has no checks in $here/checks" >&2
    continue
  fi
  cp "$here/checks/$image.sh" guest/checks/
  cp "$binaries/$image" guest/usr/bin/
done
cp "$here/init.sh" guest/init
cp "$here/box.sh" guest/usr/bin/box
cp "$here/functions.sh" guest/etc/
echo '127.0.0.1 localhost' > guest/etc/hosts
echo "${NAMESPACES:-private host}" > guest/etc/namespaces
chmod -R a+rX guest
(cd guest && find . | busybox cpio -o -H newc -R 0:0 2> /dev/null) > initramfs

# Without rdrand, an older kernel has no entropy in this machine, and programs wait for random numbers.
timeout 1500 qemu-system-x86_64 -accel tcg,thread=single -cpu qemu64,+rdrand -smp 2 -m 2048 \
  -nodefaults -nic none -display none -serial stdio -no-reboot \
  -kernel kernel/boot/vmlinuz-* -initrd initramfs -append 'console=ttyS0 loglevel=1 panic=-1 mitigations=off' \
  < /dev/null | stdbuf -oL tr -d '\r' | tee results || true
grep -q '^finished' results || exit 2
failed=$(grep -c '^FAIL' results || true)
echo "$(grep -c '^ok' results) passed, $failed failed"
[ "$failed" = 0 ]
