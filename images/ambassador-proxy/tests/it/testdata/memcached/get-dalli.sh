#!/bin/sh
# Unpacks the Dalli of Debian 13 into the directory $1, unless Ruby already finds one with the meta protocol.
# The Dalli of Debian 12 has only the binary protocol. The machine's own package lists stay as they are.
set -eu
if ruby -I "$1" -e 'require "dalli"; Dalli::Protocol::Meta' 2>/dev/null; then
  exit 0
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p lists/partial "$1"
echo 'deb http://deb.debian.org/debian trixie main' > sources.list
private_apt() {
  apt-get -qq -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=- \
    -o Dir::State::Lists="$work/lists" -o Dir::Cache="$work" "$@"
}
private_apt update
private_apt download ruby-dalli
dpkg-deb --extract ruby-dalli_*.deb package
cp -R package/usr/share/rubygems-integration/all/gems/dalli-*/lib/. "$1"
