#!/usr/bin/env bash
# Runs @NAME@ in Firecracker until it stops or restarts. Its disk is in this folder.
set -euo pipefail
cd "$(dirname "$0")"
exec 9>>lock
flock -n 9 || { echo "@NAME@ is running already" >&2; exit 1; }
[ -e disk.img ] || (umask 077 && truncate -s @DISK_MIB@M disk.img)
ip link show @TAP@ >/dev/null 2>&1 || ip tuntap add @TAP@ mode tap
ip link set @TAP@ master @BRIDGE@ up
rm -f api.sock
exec firecracker --api-sock api.sock --config-file firecracker.json
