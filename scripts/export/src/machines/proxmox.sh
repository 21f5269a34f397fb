#!/usr/bin/env bash
# Creates and starts the virtual machine @NAME@ on this host of Proxmox VE.
# STORAGE (default: local-lvm) and VMID (default: the next free one) say where.
set -euo pipefail
cd "$(dirname "$0")"
[ -e disk.qcow2 ] || { echo "@NAME@ was created already; a node must never run twice" >&2; exit 1; }
id=${VMID:-$(pvesh get /cluster/nextid)}
qm create "$id" --name @NAME@ --ostype l26 --onboot 1 --memory @MEMORY_MIB@ --balloon 0 --cpu x86-64-v2-AES \
    --scsihw virtio-scsi-single --scsi0 "${STORAGE:-local-lvm}:0,import-from=$PWD/disk.qcow2" \
    --boot order=scsi0 --net0 virtio=@MAC@,bridge=@BRIDGE@ --rng0 source=/dev/urandom --serial0 socket \
    --cores @CPUS@
rm disk.qcow2
qm start "$id"
echo "started @NAME@ as VM $id"
