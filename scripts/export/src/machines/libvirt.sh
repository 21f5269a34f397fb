#!/usr/bin/env bash
# Creates and starts the domain @NAME@ on this host of libvirt.
set -euo pipefail
cd "$(dirname "$0")"
disk=/var/lib/libvirt/images/@NAME@.qcow2
if [ ! -e disk.qcow2 ] || [ -e "$disk" ]; then
    echo "@NAME@ was created already; a node must never run twice" >&2
    exit 1
fi
virsh --connect qemu:///system define --validate domain.xml
install -D -m 600 disk.qcow2 "$disk"
rm disk.qcow2
virsh --connect qemu:///system autostart @NAME@
virsh --connect qemu:///system start @NAME@
