#!/bin/bash
# scripts/sysroot.sh - unpacks Debian packages of another architecture, for a cross build.
#
#   sysroot.sh ARCHITECTURE DIRECTORY PACKAGE...
#
# The packages and their dependencies come from the Debian mirrors of this machine's apt.
# apt runs with a state of its own, so this needs no privilege, and dpkg's architectures
# stay as they are. DIRECTORY appears when it is complete, and is reused while the list
# of packages is the same.
set -eu -o pipefail
[ $# -ge 3 ] || { echo "usage: sysroot.sh ARCHITECTURE DIRECTORY PACKAGE..." >&2; exit 2; }
architecture=$1 root=$(realpath -m "$2")
shift 2
if [ -e "$root" ]; then
  [ -f "$root/packages" ] || { echo "$root is not a sysroot; move it away" >&2; exit 2; }
  [ "$(cat "$root/packages")" != "$architecture $*" ] || exit 0
  rm -rf "$root"
fi

mkdir -p "${root%/*}"
tmp=$(mktemp -d "$root.XXXXXX")
trap 'rm -rf "$tmp"' EXIT
chmod 755 "$tmp"
mkdir -p "$tmp"/{lists/partial,archives/partial,none,root}
touch "$tmp/status"
# shellcheck disable=SC2016  # apt's own variables
apt-get indextargets --format 'deb $(REPO_URI) $(RELEASE) main' 'Created-By: Packages' \
  'Origin: Debian' 'Component: main' | sort -u > "$tmp/sources.list"
[ -s "$tmp/sources.list" ] || { echo "apt knows no Debian mirror; run apt-get update" >&2; exit 1; }
cat > "$tmp/apt.conf" << END
#clear APT::Architectures;
#clear APT::Update;
APT { Architecture "$architecture"; Architectures { "$architecture"; }; };
Acquire::Languages "none";
Dir { State "$tmp"; State::status "$tmp/status"; Cache "$tmp"; };
Dir::Etc { SourceList "$tmp/sources.list"; SourceParts "$tmp/none"; };
END
apt-get -qq -c "$tmp/apt.conf" update
apt-get -qq -c "$tmp/apt.conf" install --download-only --no-install-recommends "$@"

for package in "$tmp"/archives/*.deb; do
  dpkg-deb -x "$package" "$tmp/root"
done
[ -e "$tmp/root/lib" ] || ln -s usr/lib "$tmp/root/lib"
# An absolute link would lead to this machine's files.
find "$tmp/root" -type l -lname '/*' | while read -r link; do
  ln -sfn "$(realpath -ms --relative-to "${link%/*}" "$tmp/root$(readlink "$link")")" "$link"
done
echo "$architecture $*" > "$tmp/root/packages"
mv "$tmp/root" "$root"
