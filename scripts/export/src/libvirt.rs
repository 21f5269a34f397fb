//! A libvirt domain for each node (<https://libvirt.org/formatdomain.html>).

use api::description::{Accel, Reads};
use launcher::machines::machine;
use launcher::network;

use super::plan::{File, Node, Plan};

pub(super) fn files(plan: &Plan, node: &Node) -> Vec<File> {
    vec![File::text(format!("{}.xml", node.name), domain(plan, node))]
}

fn domain(plan: &Plan, node: &Node) -> String {
    let cluster = &plan.cluster;
    let name = &node.name;
    let (kind, cpu) = match (cluster.accel, cluster.reads) {
        (Accel::Tcg, _) => ("qemu", "<cpu mode='maximum'/>"),
        (Accel::Kvm, Reads::Index) => ("kvm", "<cpu mode='host-passthrough'/>"),
        (Accel::Kvm, Reads::Lease) => {
            ("kvm", "<cpu mode='host-passthrough'><feature policy='require' name='invtsc'/></cpu>")
        }
    };
    // A definition replaces an earlier one only if it has the same UUID.
    let uuid = format!("{:0>16}{:016x}", cluster.id, node.id);
    let (cpus, memory) = (cluster.cpus, cluster.machine_mib());
    let image = escaped(&cluster.image.to_string_lossy());
    let settings = escaped(&node.settings);
    let secrets = secrets(plan, node);
    let devices = devices(plan, node);
    let exit = machine::EXIT_DEVICE;
    format!(
        "<domain type='{kind}' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>{name}</name>
  <uuid>{uuid}</uuid>
  <memory unit='MiB'>{memory}</memory>
  <vcpu>{cpus}</vcpu>
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
    <kernel>{image}</kernel>
    <cmdline>{settings}</cmdline>
  </os>
{secrets}  <features><acpi/><apic/></features>
  {cpu}
  <clock offset='utc'/>
  <devices>
{devices}    <serial type='pty'><log file='/var/log/libvirt/qemu/{name}-serial.log' append='on'/></serial>
    <controller type='usb' model='none'/>
    <rng model='virtio-non-transitional'><backend model='random'>/dev/urandom</backend></rng>
    <memballoon model='none'/>
  </devices>
  <!-- Without this device, the domain of a node that has stopped would seem to run. -->
  <qemu:commandline><qemu:arg value='-device'/><qemu:arg value='{exit}'/></qemu:commandline>
</domain>
"
    )
}

fn secrets(plan: &Plan, node: &Node) -> String {
    let entry = |machine::Secret { name, file }| {
        format!(
            "    <entry name='{name}' file='{}'/>\n",
            escaped(&plan.path(file.as_seen_inside()))
        )
    };
    let entries: String = machine::secrets(&plan.cluster, node.id).into_iter().map(entry).collect();
    if entries.is_empty() {
        entries
    } else {
        format!("  <sysinfo type='fwcfg'>\n{entries}  </sysinfo>\n")
    }
}

/// The disk and the NICs. They are on the root bus, as with `up`, where libvirt would add a bridge for each.
fn devices(plan: &Plan, node: &Node) -> String {
    let address = |slot: u8| format!("<address type='pci' bus='0' slot='{slot}' function='0'/>");
    let packed = if plan.cluster.is_packed { " packed='on'" } else { "" };
    let mut text = format!(
        "    <disk type='file' device='disk' model='virtio-non-transitional'>
      <driver name='qemu' type='raw' cache='writeback' io='threads' error_policy='report'{packed}/>
      <source file='{}'/>
      <target dev='vda' bus='virtio'/>
      {}
    </disk>\n",
        escaped(&plan.disk(node.id)),
        address(2)
    );
    for (network, bridge) in plan.networks() {
        let is_cluster = network == network::CLUSTER;
        let port = if is_cluster { "<virtualport type='openvswitch'/>" } else { "" };
        // Open vSwitch has no offloads in user space.
        text += &format!(
            "    <interface type='bridge'>
      <mac address='{}'/>
      <source bridge='{bridge}'/>{port}
      <target dev='{}'/>
      <model type='virtio-non-transitional'/>
      <driver rx_queue_size='{}'{packed}>
        <host csum='off' gso='off' tso4='off' tso6='off' ecn='off' ufo='off'/>
      </driver>
      <rom enabled='no'/>
      {}
    </interface>\n",
            network::mac(network, node.id),
            plan.tap(network, node.id),
            plan.ring_size(),
            address(3 + network)
        );
    }
    text
}

/// Text as the content of an element, or as an attribute in single quotes.
fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('\'', "&apos;")
}
