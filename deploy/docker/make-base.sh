#!/bin/bash
# Makes the two images that the Dockerfile starts from, for machines that cannot pull images: Debian's from its packages,
# and a stand-in for micromamba's, which holds only this machine's micromamba, the one file that the build takes from it.
# Needs root, debootstrap, micromamba and a container engine. An image that is there already is left as it is.
#
#   make-base.sh [NAME]        NAME: that of Debian's image (default debian:bookworm-slim)
#   DEBIAN_MIRROR=URL          where packages come from (default: deb.debian.org)
set -euo pipefail
name=${1:-debian:bookworm-slim}
mirror=${DEBIAN_MIRROR:-http://deb.debian.org/debian}
micromamba_name=$(sed -n 's/^ARG MICROMAMBA=//p' "$(dirname "$0")/Dockerfile")

is_there() { docker image inspect "$1" >/dev/null 2>&1 && echo "$1 is there"; }

if ! is_there "$micromamba_name"; then
  program=$(command -v micromamba) || { echo "make-base.sh needs micromamba on the PATH" >&2; exit 1; }
  tar -C "${program%/*}" --dereference --transform 's,^,bin/,' -c micromamba | docker import - "$micromamba_name"
fi

is_there "$name" && exit 0
command -v debootstrap >/dev/null || { echo "make-base.sh needs debootstrap: apt-get install debootstrap" >&2; exit 1; }
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
debootstrap --variant=minbase bookworm "$root" "$mirror" >&2
cat >"$root/etc/apt/sources.list" <<END
deb $mirror bookworm main
deb $mirror bookworm-updates main
deb $mirror-security bookworm-security main
END
# The files that Debian's own slim image leaves out; nothing starts a service while packages are installed.
cat >"$root/etc/dpkg/dpkg.cfg.d/slim" <<END
path-exclude /usr/share/doc/*
path-include /usr/share/doc/*/copyright
path-exclude /usr/share/info/*
path-exclude /usr/share/locale/*
path-exclude /usr/share/man/*
END
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod 755 "$root/usr/sbin/policy-rc.d"
find "$root/usr/share/doc" -type f ! -name copyright -delete
find "$root/usr/share/doc" -type d -empty -delete
rm -rf "$root"/var/cache/apt/* "$root"/var/lib/apt/lists/* "$root"/var/log/* "$root"/var/cache/debconf/*-old \
  "$root"/usr/share/man/* "$root"/usr/share/locale/* "$root"/usr/share/info/* "$root"/etc/resolv.conf "$root"/etc/hostname
tar -C "$root" --numeric-owner --exclude='./proc/*' --exclude='./sys/*' --exclude='./dev/*' -c . |
  docker import --change 'CMD ["bash"]' --change 'ENV LANG=C.UTF-8' - "$name"
