//! A Nomad job for each node: Nomad would update the groups of one job at the same time.
//!
//! The jobs use the driver `raw_exec`. The driver `qemu` wants a disk to boot from, cannot connect a NIC to
//! Open vSwitch, and stops machines by a power button that the nodes do not have.

use anyhow::ensure;

use super::plan::{self, File, Node, Plan};

/// What QEMU may need besides the memory of its guest.
const QEMU_MIB: u32 = 128;

pub(super) fn files(plan: &Plan, node: &Node) -> anyhow::Result<Vec<File>> {
    let words = plan.command(node);
    // Nomad reads each argument as a template twice: with the job, and when the task starts.
    ensure!(
        words.iter().all(|word| !word.contains("${") && !word.contains("%{")),
        "Nomad would take '${{' or '%{{' in a path or a setting for a template"
    );
    let words: Vec<_> = words.iter().map(|word| quoted(word)).collect();
    let command = &words[0];
    let arguments = plan::lines(&words[1..], ", ").join(",\n          ");
    let name = &node.name;
    let host = &node.host.name;
    let megahertz = 1_000 * u32::from(plan.cluster.cpus);
    let memory = plan.cluster.machine_mib() + QEMU_MIB;
    let text = format!(
        r#"job "{name}" {{
  type        = "service"
  datacenters = ["*"]

  # The disk is on this host.
  constraint {{
    attribute = "${{node.unique.name}}"
    value     = "{host}"
  }}

  group "node" {{
    restart {{
      attempts = 5
      delay    = "2s"
      interval = "1m"
      mode     = "delay"
    }}

    task "machine" {{
      driver = "raw_exec"

      # The script lets the node hand over leadership.
      kill_signal  = "SIGTERM"
      kill_timeout = "20s"

      config {{
        command = {command}
        args = [
          {arguments},
        ]
      }}

      resources {{
        cpu    = {megahertz}
        memory = {memory}
      }}
    }}
  }}
}}
"#
    );
    Ok(vec![File::text(format!("{name}.nomad.hcl"), text)])
}

/// A string of HCL.
fn quoted(word: &str) -> String {
    format!("\"{}\"", word.replace('\\', "\\\\").replace('"', "\\\""))
}
