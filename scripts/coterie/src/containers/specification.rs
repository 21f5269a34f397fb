//! The options of `run`, and the container's specification that they stand for.

use std::collections::BTreeMap;
use std::path::PathBuf;

use base::notation::Unit;
use launcher::arguments::{absolute_path, bytes};
use launcher::program::UsageError;
use serde_json::{Value, json};

use crate::command_line::parse_name;

#[derive(Debug, clap::Args)]
pub(crate) struct Run {
    /// The program
    #[arg(value_parser = absolute_path())]
    pub(super) file: PathBuf,
    /// Its arguments; put -- before them if one begins with a hyphen
    arguments: Vec<String>,
    /// The container and its service (default: the file's name); before 'run', the cluster
    #[arg(long, value_parser = parse_name)]
    name: Option<String>,
    /// Number of replicas (default 1)
    #[arg(long, value_name = "N")]
    pub(super) replicas: Option<u32>,
    /// Memory of each replica, such as 2 or 512Ki (default 1)
    #[arg(long, value_name = "MIB", value_parser = bytes(Unit::MIB))]
    memory: Option<u64>,
    /// Thousandths of a processor for each replica (default 50)
    #[arg(long, value_name = "MILLIS")]
    cpu: Option<u32>,
    /// Disk space of each replica (default 0)
    #[arg(long, value_name = "MIB", value_parser = bytes(Unit::MIB))]
    storage: Option<u64>,
    /// Traffic of each replica per second (default 1024)
    #[arg(long, value_name = "KIB", value_parser = bytes(Unit::KIB_PER_SECOND))]
    bandwidth: Option<u64>,
    /// Whole GPUs for each replica
    #[arg(long, value_name = "N")]
    gpus: Option<u32>,
    /// Thousandths of one GPU for each replica
    #[arg(long, value_name = "MILLIS")]
    gpu_share: Option<u32>,
    /// Only GPUs of this model; may be repeated
    #[arg(long, value_name = "MODEL")]
    gpu_model: Option<Vec<String>>,
    /// Only nodes with this label; may be repeated, and the values of one key are alternatives
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    label: Vec<(String, String)>,
    /// The replicas are members of this placement group; may be repeated
    #[arg(long, value_name = "NAME")]
    group: Option<Vec<String>>,
    /// Their partition in a group with that rule (default: each in turn)
    #[arg(long, value_name = "N")]
    partition: Option<u32>,
    /// first_fit, best_fit (default) or bin_pack
    #[arg(long, value_name = "NAME")]
    strategy: Option<String>,
    /// Without room, displace replicas of a lower priority (default 0)
    #[arg(long, value_name = "N")]
    priority: Option<u32>,
    /// Keep room for this many further replicas
    #[arg(long, value_name = "N")]
    reserved: Option<u32>,
    /// Preemption and draining leave at most this many replicas not ready
    #[arg(long, value_name = "N")]
    disruptions: Option<u32>,
    /// The scheduler does not migrate the replicas; it can only stop them
    #[arg(long)]
    no_move: bool,
    /// Only show where the replicas would go, and fail if one would wait
    #[arg(long = "dry-run")]
    pub(super) is_dry_run: bool,
    /// An environment variable; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    env: Vec<(String, String)>,
    /// Add the contents of this directory to the image; the program sees them at /
    #[arg(long, value_name = "DIR", value_parser = absolute_path())]
    pub(super) files: Option<PathBuf>,
    /// always (default), on_failure or never
    #[arg(long, value_name = "POLICY")]
    restart: Option<String>,
    /// A replica is healthy while it answers a GET of this path
    #[arg(long, value_name = "PATH")]
    check_path: Option<String>,
    /// The program has no listener, and is not registered in the mesh
    #[arg(long)]
    pub(super) no_port: bool,
    /// Print the result as JSON
    #[arg(long = "json")]
    pub(super) is_json: bool,
}

fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.into(), value.into()))
}

impl Run {
    pub(super) fn name(&self) -> Result<String, UsageError> {
        let stem = self.file.file_stem().unwrap_or_default().to_string_lossy();
        let name = self.name.clone().or_else(|| parse_name(&stem).ok());
        name.ok_or_else(|| UsageError(format!("'{stem}' cannot name a container; add --name NAME")))
    }

    /// The body of `PUT /v1/containers/NAME`.
    pub(super) fn specification(&self, image: String) -> Value {
        let mut labels = BTreeMap::<_, Vec<_>>::new();
        self.label.iter().for_each(|(key, value)| labels.entry(key).or_default().push(value));
        let mut body = json!({
            "image": image,
            "arguments": self.arguments,
            "environment": Value::from_iter(self.env.clone()),
            "replicas": self.replicas,
            "priority": self.priority,
            "reserved": self.reserved,
            "restart": self.restart,
            "ports": self.no_port.then_some(json!([])),
            "check": { "path": self.check_path },
            "resources": {
                "cpu_millis": self.cpu,
                "memory_bytes": self.memory,
                "storage_bytes": self.storage,
                "bandwidth_bytes_per_second": self.bandwidth,
                "gpus": self.gpus.or(self.gpu_share.and(Some(1))),
                "gpu_millis": self.gpu_share,
            },
            "placement": {
                "strategy": self.strategy,
                "labels": labels,
                "gpu_models": self.gpu_model,
                "groups": self.group,
                "partition": self.partition,
                "movable": self.no_move.then_some(false),
                "disruptions_max": self.disruptions,
            },
        });
        prune(&mut body);
        body
    }
}

/// Removes the fields that no option has set, so that the node's defaults apply. Returns whether anything
/// is left.
fn prune(value: &mut Value) -> bool {
    let Value::Object(fields) = value else { return !value.is_null() };
    fields.retain(|_, field| prune(field));
    !fields.is_empty()
}

#[cfg(test)]
mod tests {
    use clap::{Args, FromArgMatches};

    use super::*;

    fn run(line: &str) -> Run {
        let matches =
            Run::augment_args(clap::Command::new("run")).try_get_matches_from(line.split(' '));
        Run::from_arg_matches(&matches.unwrap()).unwrap()
    }

    #[test]
    fn the_file_names_the_container_by_default() {
        assert_eq!(run("run out/hello.wasm").name().unwrap(), "hello");
        assert_eq!(run("run a.wasm --name web").name().unwrap(), "web");
        assert!(run("run My_App.wasm").name().is_err());
    }

    #[test]
    fn sizes_may_have_units() {
        let body = run("run a.wasm --memory 512Ki --bandwidth 1MB/s").specification("a".into());
        let expected = json!({"memory_bytes": 512 << 10, "bandwidth_bytes_per_second": 1_000_000});
        assert_eq!(body["resources"], expected);
    }

    #[test]
    fn only_what_is_set_is_sent() {
        let expected = json!({"image": "a", "arguments": ["-x", "y"], "environment": {"A": "b=c"}});
        assert_eq!(run("run a.wasm --env A=b=c -- -x y").specification("a".into()), expected);
    }

    #[test]
    fn the_options_of_run_are_a_specification() {
        let line = "run a.wasm --replicas 2 --cpu 3 --memory 4 --storage 5 --bandwidth 6 --gpu-share 250 \
            --gpu-model t4 --priority 7 --reserved 8 --group x --group y --partition 9 --label zone=a \
            --label zone=b --strategy bin_pack --no-move --disruptions 0 --no-port --restart never --dry-run";
        let run = run(line);
        let expected = json!({
            "image": "a", "arguments": [], "ports": [], "restart": "never", "replicas": 2, "priority": 7,
            "reserved": 8,
            "resources": {
                "cpu_millis": 3, "memory_bytes": 4 << 20, "storage_bytes": 5 << 20,
                "bandwidth_bytes_per_second": 6 << 10, "gpus": 1, "gpu_millis": 250,
            },
            "placement": {
                "strategy": "bin_pack", "labels": {"zone": ["a", "b"]}, "gpu_models": ["t4"],
                "groups": ["x", "y"], "partition": 9, "movable": false, "disruptions_max": 0,
            },
        });
        assert_eq!((run.specification("a".into()), run.is_dry_run), (expected, true));
    }
}
