#!/usr/bin/env bash
# Installs and controls the part of a Coterie cluster that host.conf describes. Written by 'coterie export'.
# shellcheck disable=SC2154 # host.conf sets the variables.
set -euo pipefail

usage() {
    cat <<'TEXT'
Usage: host COMMAND

  install              install or update this host's files, disks and network; running nodes are not restarted
  start [NODE]         start a node of this host, or all of them
  stop [NODE]          shut them down; a leader hands over first
  restart [NODE]       restart them one at a time, and only while all other nodes of the cluster are ready
  enable [NODE]        after an upgrade, let them enable new formats; once all have, there is no way back
  status               show which nodes of the cluster are ready; fails unless all are
  shell NODE           open the shell of a node; Ctrl-] detaches
  sh NODE 'COMMAND'    run one command in that shell
  network              set up the bridge and the tunnels; 'install' and every boot of the host do that
  uninstall            stop the nodes, and remove everything except their disks and keys
TEXT
}

here=$(dirname "$(readlink -f "$0")")
# shellcheck source=/dev/null
. "$here/host.conf"
readonly user=coterie units=/etc/systemd/system prefix=coterie-$name
# The name of the network's unit, and the headers of VXLAN in bytes.
readonly network_unit=$prefix-network.service overhead=50

warn() { echo "host: $*" >&2; }
fail() { warn "$@"; exit 1; }
vsctl() { ovs-vsctl --timeout 30 "$@"; }
virsh() { command virsh --quiet --connect qemu:///system "$@"; }
has_systemd() { [ -d /run/systemd/system ]; }
runs_qemu() { [ "$tool" = systemd ] || [ "$tool" = nomad ]; }
contains() { [[ " ${*:2} " == *" $1 "* ]]; } # contains WORD WORD...

need() { # need COMMAND PACKAGE
    type -P "$1" >/dev/null || fail "$1 is missing; on Debian, run 'apt-get install $2'"
}

# The network.

check_underlay() { # prints the datapath that can use this host's address
    local device
    device=$(ip -o -4 address show to "$address/32" | awk '{ print $2; exit }')
    [ -n "$device" ] || fail "these files are for host $host, but no device here has its address $address"
    if [ "${#peers[@]}" -gt 0 ] && [ "$(cat "/sys/class/net/$device/mtu")" -lt $((mtu + overhead)) ]; then
        fail "the tunnels need an MTU of $((mtu + overhead)) on $device; raise it, or export with a lower --mtu"
    fi
    # In user space, tunnels can only begin at a bridge that is there as well.
    if [ "$(vsctl --if-exists get bridge "$device" datapath_type)" = netdev ]; then
        echo netdev
    else
        echo system
    fi
}

network() {
    local datapath number port changes=()
    datapath=$(check_underlay)
    changes+=(-- --may-exist add-br "$bridge" -- set bridge "$bridge" "datapath_type=$datapath")
    changes+=("other_config:hwaddr=$mac" -- set interface "$bridge" "mtu_request=$mtu")
    for port in $(vsctl list-ports "$bridge" 2>/dev/null | grep "^${bridge}h" || true); do
        contains "${port#"${bridge}h"}" "${!peers[@]}" || changes+=(-- del-port "$port")
    done
    # Every host has a tunnel to every other. Protected ports forward nothing to each other: there is no loop.
    for number in "${!peers[@]}"; do
        port=${bridge}h$number
        changes+=(-- --may-exist add-port "$bridge" "$port" -- set port "$port" protected=true)
        changes+=(-- set interface "$port" type=vxlan "options:key=$vni" "options:local_ip=$address")
        changes+=("options:remote_ip=${peers[$number]}")
    done
    vsctl "${changes[@]}"
    [ -e "/sys/class/net/$bridge" ] || fail "Open vSwitch cannot create the bridge $bridge; load its module" \
        "with 'modprobe openvswitch', or put $address on a bridge with datapath_type=netdev"
    ip link set "$bridge" up
    if ip -o -4 address show to "$inner_address/24" | awk '{ print $2 }' | grep -qvx "$bridge"; then
        fail "another device uses 10.77.0.0/24, the network of the nodes; a host can be part of one cluster"
    fi
    ip address replace "$inner_address/24" dev "$bridge"
}

# Installation.

check_host() {
    need ovs-vsctl openvswitch-switch
    need ip iproute2
    need curl curl
    [ "$tool" = kubevirt ] || { need socat socat; need qemu-system-x86_64 qemu-system-x86; }
    [ "$tool" != libvirt ] || need virsh libvirt-daemon-system
    [ "$accel" = tcg ] || [ -e /dev/kvm ] || fail "this host has no /dev/kvm; export again with --accel tcg"
    [ -z "$client_bridge" ] || [ -d "/sys/class/net/$client_bridge/bridge" ] ||
        fail "this host has no Linux bridge $client_bridge for the clients"
    [ "$here" != "$folder" ] || fail "run 'install' in the folder that was copied from the export"
    [ ! -e "$folder/host.conf" ] || grep -qx "cluster=$cluster" "$folder/host.conf" ||
        fail "$folder belongs to another cluster of this name; uninstall that, and move the folder away"
    check_underlay >/dev/null
}

put() { # put MODE OWNER FILE [DESTINATION]: replaces a file at once, even while it is in use
    local to=${4:-$folder/$3}
    install -D -m "$1" -o "$2" "$here/$3" "$to.new" && sync "$to.new" && mv "$to.new" "$to"
}

# A disk is installed once. A second copy would be a node that has forgotten its votes.
install_disk() { # install_disk NODE OWNER
    local new=$here/node-$1.img disk=${disks[$1]} record=$folder/node-$1.installed
    # libvirt gives the disk to its own user, who must be able to reach it.
    install -d -m "$(runs_qemu && echo 750 || echo 751)" -o "$2" "$folder/node-$1"
    if [ ! -e "$disk" ] && [ ! -e "$record" ] && [ -e "$new" ]; then
        [ -d "$(dirname "$disk")" ] || fail "$(dirname "$disk") is missing; create or mount it"
        (umask 077 && cp --sparse=always --remove-destination "$new" "$disk.new")
        chown "$2" "$disk.new"
        sync "$disk.new"
        mv "$disk.new" "$disk"
        sync "$(dirname "$disk")"
        rm "$new"
    elif [ -e "$new" ]; then
        warn "$new is not used: node $1 was installed before, and this is an old copy of its disk"
    fi
    if [ -e "$disk" ]; then touch "$record"; else lost+=("$1"); fi
}

define() { # define NODE: tells the tool about a node
    local machine=$prefix-node-$1
    case $tool in
        libvirt) virsh define --validate "$here/$machine.xml" && virsh autostart "$machine" ;;
        systemd) put 644 root "$machine.service" "$units/$machine.service" && systemctl -q enable "$machine" ;;
        nomad) put 644 root "$machine.nomad.hcl" ;;
    esac
}

forget() { # forget NODE: the opposite
    local machine=$prefix-node-$1
    stop "$1"
    case $tool in
        libvirt) ! virsh domuuid "$machine" &>/dev/null || virsh undefine "$machine" ;;
        systemd) [ ! -e "$units/$machine.service" ] || remove_unit "$machine.service" ;;
        nomad) rm -f "$folder/$machine.nomad.hcl" ;;
    esac
    echo "node $1 no longer runs here; its disk is kept"
}

remove_unit() {
    systemctl -q disable "$1"
    rm "$units/$1"
}

install_nodes() {
    local owner=root node file
    if runs_qemu; then
        owner=$user
        id $user &>/dev/null || useradd --system --user-group --home-dir / --shell /usr/sbin/nologin $user
        [ "$accel" = tcg ] || usermod --append --groups kvm $user
    fi
    put 644 root coterie-node
    for file in "${secrets[@]}"; do put 600 $owner "$file"; done
    for node in "${nodes[@]}"; do
        install_disk "$node" $owner
        define "$node"
    done
}

installed_nodes() {
    # shellcheck source=/dev/null
    [ ! -e "$folder/host.conf" ] || (. "$folder/host.conf" && echo "${nodes[@]}")
}

install_all() {
    local node lost=()
    check_host
    umask 022
    for node in $(installed_nodes); do contains "$node" "${nodes[@]}" || forget "$node"; done
    put 644 root host.conf
    put 755 root host
    network
    [ "$tool" = kubevirt ] || install_nodes
    put 644 root "$network_unit" "$units/$network_unit"
    if has_systemd; then
        systemctl daemon-reload
        systemctl -q enable --now "$network_unit"
    else
        warn "systemd does not run; have '$folder/host network' run at every boot"
    fi
    for node in "${lost[@]}"; do
        warn "node $node has no disk at ${disks[$node]}; mount its volume, or replace the node"
    done
    [ "${#lost[@]}" -eq 0 ] || exit 1
    echo "installed cluster $name on host $host; control it with $folder/host"
}

uninstall() {
    local node
    for node in "${nodes[@]}"; do forget "$node"; done
    ! has_systemd || systemctl stop "$network_unit" || true
    [ ! -e "$units/$network_unit" ] || remove_unit "$network_unit"
    ! has_systemd || systemctl daemon-reload
    vsctl --if-exists del-br "$bridge"
}

# Nodes.

serial_port() { # serial_port NODE: prints its address for socat
    local terminal
    if [ "$tool" = libvirt ]; then
        terminal=$(virsh ttyconsole "$prefix-node-$1" 2>/dev/null) || fail "node $1 is not running"
        echo "OPEN:$terminal,rawer,noctty"
    else
        echo "UNIX-CONNECT:$folder/node-$1/serial.sock"
    fi
}

ask() { # ask NODE COMMAND SECONDS: runs a command by the shell's protocol for programs, and returns its status
    local port answers relay tag output status=
    [[ $2 != *[^[:print:]]* ]] || fail "a command is one line of printable characters"
    port=$(serial_port "$1") || return
    exec {answers}< <(exec timeout "$3" socat -,ignoreeof "$port" <<<$'\036'"h$$ $2")
    relay=$!
    while read -r -d $'\002' _ && read -r tag; do
        [ "${tag%$'\r'}" = "h$$" ] || continue
        IFS= read -r -d $'\003' output && read -r status && printf %s "${output//$'\r'/}"
        break
    done <&"$answers"
    kill "$relay" 2>/dev/null || true
    exec {answers}<&-
    [ -n "$status" ] || { warn "node $1 does not answer; it is off, or its shell is in use"; return 1; }
    return "${status%$'\r'}"
}

within() { # within SECONDS COMMAND...: repeats the command until it succeeds
    local deadline=$((SECONDS + $1))
    until "${@:2}"; do
        [ "$SECONDS" -lt "$deadline" ] || return 1
        sleep 0.2
    done
}

is_off() { ! virsh list --name | grep -Fx "$prefix-node-$1" >/dev/null; }
has_ended() { ! kill -0 "$1" 2>/dev/null; }
is_ready() { curl --silent --fail --noproxy '*' --max-time 2 --output /dev/null "http://10.77.0.$1/readyz"; }

start() {
    case $tool in
        libvirt) ! is_off "$1" || virsh start "$prefix-node-$1" ;;
        systemd) systemctl start "$prefix-node-$1" ;;
        nomad) nomad job run -detach "$folder/$prefix-node-$1.nomad.hcl" ;;
    esac
}

stop() {
    local machine=$prefix-node-$1
    case $tool in
        libvirt)
            is_off "$1" || ask "$1" poweroff 5 >/dev/null || true
            within 5 is_off "$1" || virsh destroy "$machine"
            ;;
        systemd) [ ! -e "$units/$machine.service" ] || ! has_systemd || systemctl stop "$machine" ;;
        nomad)
            ! nomad job inspect "$machine" &>/dev/null || nomad job stop -detach "$machine"
            within 30 test ! -e "/sys/class/net/${bridge}n$1" || fail "Nomad has not stopped node $1"
            ;;
    esac
}

restart() {
    local other
    for other in "${members[@]}"; do
        [ "$other" = "$1" ] || within 10 is_ready "$other" ||
            fail "node $1 keeps running, because node $other is not ready; 'stop' and 'start' do not ask"
    done
    echo "restarting node $1"
    stop "$1"
    start "$1"
    within 120 is_ready "$1" ||
        fail "node $1 is not ready after 120 s; it may still be loading its store, so read its log before you go on"
}

enable_formats() { ask "$1" 'raft enable' 30; }

status() {
    local node result=0
    for node in "${members[@]}"; do
        if is_ready "$node"; then echo "node $node: ready"; else echo "node $node: not ready" && result=1; fi
    done
    return $result
}

unplug() {
    vsctl --if-exists del-port "${bridge}n$1" || true
    ip link delete "${bridge}n$1" 2>/dev/null || true
    ip link delete "${bridge}c$1" 2>/dev/null || true
}

plug() { # plug NODE: creates the TAP devices of its NICs
    ip tuntap add dev "${bridge}n$1" mode tap user $user
    ip link set "${bridge}n$1" up
    vsctl add-port "$bridge" "${bridge}n$1"
    [ -n "$client_bridge" ] || return 0
    ip tuntap add dev "${bridge}c$1" mode tap user $user
    ip link set "${bridge}c$1" master "$client_bridge" up
}

run() { # run NODE QEMU...: what units and jobs call. Runs a machine without privileges, and exits like it
    local node=$1 machine result=0 is_stopping='' sandbox=()
    cd "$folder"
    exec 9>"node-$node.lock"
    flock --nonblock 9 || fail "node $node is already running"
    [ -e "${disks[$node]}" ] || { warn "node $node has no disk at ${disks[$node]}"; exit 37; }
    trap 'is_stopping=yes' TERM INT
    unplug "$node"
    plug "$node"
    if [ -d /proc/sys/kernel/seccomp ] && [[ $("$2" -help) == *-sandbox* ]]; then
        sandbox=(-sandbox 'on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny')
    fi
    umask 077
    setpriv --reuid $user --regid $user --init-groups --no-new-privs --pdeathsig KILL \
        "${@:2}" "${sandbox[@]}" 3> >(cat) &
    machine=$!
    [ -n "$is_stopping" ] || wait $machine || result=$?
    if [ -n "$is_stopping" ]; then
        ask "$node" poweroff 5 >/dev/null && within 5 has_ended $machine || kill $machine 2>/dev/null || true
        wait $machine && result=0 || result=$?
    fi
    unplug "$node"
    exit $result
}

check_node() {
    [ "$tool" != kubevirt ] || fail "KubeVirt controls the machines; use virtctl"
    { [[ $1 =~ ^[0-9]+$ ]] && contains "$1" "${nodes[@]}"; } || fail "no node '$1' here; host $host has: ${nodes[*]}"
}

each() { # each FUNCTION [NODE]
    local node chosen=("${nodes[@]}")
    [ $# -eq 1 ] || chosen=("$2")
    for node in "${chosen[@]}"; do
        check_node "$node"
        "$1" "$node"
    done
}

case ${1:-help} in
    help | --help | -h) usage; exit ;;
    status) ;;
    *) [ "$(id -u)" -eq 0 ] || fail "run this as root" ;;
esac
case $1:$# in
    install:1) install_all ;;
    network:1 | status:1 | uninstall:1) "$1" ;;
    start:[12] | stop:[12] | restart:[12]) each "$@" ;;
    enable:[12]) each enable_formats "${@:2}" ;;
    shell:2) check_node "$2"; port=$(serial_port "$2"); exec socat -,rawer,escape=0x1d "$port" ;;
    sh:3) check_node "$2"; ask "$2" "$3" 30 ;;
    run:*) check_node "${2:-}"; run "${@:2}" ;;
    *) usage >&2; exit 2 ;;
esac
