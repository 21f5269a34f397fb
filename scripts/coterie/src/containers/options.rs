//! The options of `run`, and the container's specification that they stand for.

use std::collections::BTreeMap;
use std::path::PathBuf;

use base::notation::Unit;
use clap::builder::PossibleValue;
use hostkit::arguments::{absolute_path, amount, bytes};
use serde_json::{Value, json};

use super::needs::Given;
use super::settings;
use crate::arguments::parse_name;

#[derive(Debug, clap::Args)]
pub(crate) struct Run {
    /// A file with a module or a component, an uploaded image, or REGISTRY/REPOSITORY:TAG
    pub(super) program: PathBuf,
    /// Its arguments; put -- before them if one begins with a hyphen
    arguments: Vec<String>,
    /// The container and its service (default: the program's name); before 'run', the cluster
    #[arg(long, value_parser = parse_name)]
    pub(super) name: Option<String>,
    /// Number of replicas (default 1)
    #[arg(long, value_name = "N")]
    replicas: Option<u32>,
    /// Requests that each replica of an HTTP component handles at a time (default 1; JavaScript: 8)
    #[arg(long, value_name = "N")]
    instances: Option<u16>,
    /// Only interpret the program, and never compile it to machine code
    #[arg(long)]
    no_compile: bool,
    /// Memory of each replica, such as 2 or 512Ki (default: 1 to 64, depending on the program)
    #[arg(long, value_name = "MIB", value_parser = bytes(Unit::MIB))]
    memory: Option<u64>,
    /// Thousandths of a processor that each replica is guaranteed, such as 500m (default: 50 to 250)
    #[arg(long, value_name = "MILLIS", value_parser = amount(Unit::MILLIS))]
    cpu: Option<u32>,
    /// The most that a replica uses, or 0 for no limit (default: --cpu if given, else 0)
    #[arg(long, value_name = "MILLIS", value_parser = amount(Unit::MILLIS))]
    cpu_limit: Option<u32>,
    /// Disk space that placement counts for each replica (default 0); the program gets no disk
    #[arg(long, value_name = "MIB", value_parser = bytes(Unit::MIB))]
    storage: Option<u64>,
    /// Traffic of each replica per second (default 1024)
    #[arg(long, value_name = "KIB", value_parser = bytes(Unit::KIB_PER_SECOND))]
    bandwidth: Option<u64>,
    /// Whole GPUs for each replica
    #[arg(long, value_name = "N")]
    gpus: Option<u32>,
    /// Thousandths of one GPU for each replica
    #[arg(long, value_name = "MILLIS", value_parser = amount(Unit::MILLIS))]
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
    /// spread (default), best_fit (default with --group), first_fit or bin_pack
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
    /// Only show what would change and where the replicas would go, and fail if one would wait
    #[arg(long = "dry-run")]
    pub(super) is_dry_run: bool,
    /// An environment variable; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    env: Vec<(String, String)>,
    /// The user whose keys and channels the program has (default: 'default')
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// A secret, which the program reads from /run/secrets/NAME; may be repeated
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    secret: Option<Vec<String>>,
    /// An outside host that the program may reach, such as *.example.com (ports 80 and 443); may be repeated
    #[arg(long, value_name = "HOST[:PORT]")]
    allow_host: Option<Vec<String>>,
    /// Run it as a job at these times in UTC, such as '*/5 * * * *' or @daily
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// Add the contents of this directory to the image; the program sees them at /
    #[arg(long, value_name = "DIR", value_parser = absolute_path())]
    pub(super) files: Option<PathBuf>,
    /// always (default), on_failure or never (default with --schedule)
    #[arg(long, value_name = "POLICY")]
    restart: Option<String>,
    /// A replica is healthy while it answers a GET of this path
    #[arg(long, value_name = "PATH")]
    check_path: Option<String>,
    /// The time between two checks (default 1); without --check-path, a check only connects
    #[arg(long, value_name = "SECONDS", value_parser = parse_millis)]
    check_interval: Option<u32>,
    /// The longest time for a check (default 1)
    #[arg(long, value_name = "SECONDS", value_parser = parse_millis)]
    check_timeout: Option<u32>,
    /// Restart a replica after this many failed checks in a row
    #[arg(long, value_name = "N")]
    restart_after: Option<u16>,
    /// What a replica does while its node has no majority: stop (default), or keep-running without the store
    #[arg(long, value_name = "POLICY")]
    #[arg(value_parser = ["stop".into(), PossibleValue::new("keep-running").alias("keep_running")])]
    without_majority: Option<String>,
    /// Roll an update back if it makes no progress for this long (default 60)
    #[arg(long, value_name = "SECONDS", value_parser = parse_millis)]
    deadline: Option<u32>,
    /// A new replica replaces an old one once it has been healthy for this long (default 1)
    #[arg(long, value_name = "SECONDS", value_parser = parse_millis)]
    min_healthy: Option<u32>,
    /// How long a replica may finish its connections before it is stopped (default 10)
    #[arg(long, value_name = "SECONDS", value_parser = parse_millis)]
    drain_time: Option<u32>,
    /// An update may run this many additional replicas (default 1)
    #[arg(long, value_name = "N")]
    surge: Option<u16>,
    /// An update may stop this many old replicas first (default 0)
    #[arg(long, value_name = "N")]
    unavailable: Option<u16>,
    /// The port of a listener (default 80, or none with --schedule); may be repeated
    #[arg(long, conflicts_with = "no_port")]
    port: Option<Vec<u16>>,
    /// The program has no listener, and is not registered in the mesh
    #[arg(long)]
    no_port: bool,
    /// Print the result as JSON
    #[arg(long = "json")]
    pub(super) is_json: bool,
}

fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.into(), value.into()))
}

/// A bare number counts seconds, as in other options.
fn parse_millis(text: &str) -> Result<u32, &'static str> {
    Unit::MS.parse(&format!("{}ns", Unit::SECONDS.parse_exact(text)?))
}

impl Run {
    pub(super) fn given(&self) -> Given {
        Given { memory: self.memory.is_some(), cpu: self.cpu.is_some() }
    }

    /// The body of `PUT /v1/containers/NAME`.
    pub(super) fn specification(&self, image: String) -> Value {
        let mut labels = BTreeMap::<_, Vec<_>>::new();
        self.label.iter().for_each(|(key, value)| labels.entry(key).or_default().push(value));
        let mut body = json!({
            "image": image,
            "arguments": self.arguments,
            "environment": Value::from_iter(self.env.clone()),
            "user": self.user,
            "secrets": self.secret,
            "outside_hosts": self.allow_host,
            "schedule": self.schedule,
            "replicas": self.replicas,
            "instances": self.instances,
            "compile": self.no_compile.then_some(false),
            "priority": self.priority,
            "reserved": self.reserved,
            "restart": self.restart,
            "ports": self.no_port.then(Vec::new).or(self.port.clone()),
            "without_majority": self.without_majority,
            "check": {
                "path": self.check_path,
                "interval_ms": self.check_interval,
                "timeout_ms": self.check_timeout,
                "restart_after": self.restart_after,
            },
            "update": {
                "deadline_ms": self.deadline,
                "min_healthy_ms": self.min_healthy,
                "drain_ms": self.drain_time,
                "surge": self.surge,
                "unavailable": self.unavailable,
            },
            "resources": {
                "cpu_millis": self.cpu,
                "cpu_limit_millis": self.cpu_limit,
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
        settings::remove_defaults(&mut body, &Value::Null);
        body
    }
}

/// The settings that errors may mention, and their options.
const OPTIONS: [(&str, &str); 27] = [
    ("resources.cpu_millis", "--cpu"),
    ("resources.cpu_limit_millis", "--cpu-limit"),
    ("resources.memory_bytes", "--memory"),
    ("resources.storage_bytes", "--storage"),
    ("resources.bandwidth_bytes_per_second", "--bandwidth"),
    ("resources.gpus", "--gpus"),
    ("resources.gpu_millis", "--gpu-share"),
    ("placement.strategy", "--strategy"),
    ("placement.labels", "--label"),
    ("placement.gpu_models", "--gpu-model"),
    ("placement.groups", "--group"),
    ("placement.partition", "--partition"),
    ("placement.movable", "--no-move"),
    ("placement.disruptions_max", "--disruptions"),
    ("check.path", "--check-path"),
    ("check.interval_ms", "--check-interval"),
    ("check.timeout_ms", "--check-timeout"),
    ("check.restart_after", "--restart-after"),
    ("update.deadline_ms", "--deadline"),
    ("update.min_healthy_ms", "--min-healthy"),
    ("update.drain_ms", "--drain-time"),
    ("update.surge", "--surge"),
    ("update.unavailable", "--unavailable"),
    ("without_majority", "--without-majority"),
    ("outside_hosts", "--allow-host"),
    ("environment", "--env"),
    ("ports", "--port"),
];

/// Adds the option behind each setting that an error mentions.
pub(super) fn name_options(error: anyhow::Error) -> anyhow::Error {
    let text = format!("{error:#}");
    let explain = |word: &str| {
        let (path, rest) = word.split_at(word.trim_end_matches([':', ';', ',', ' ']).len());
        let is_it = |field| {
            path.strip_prefix(field).is_some_and(|it| it.is_empty() || it.starts_with(['.', '[']))
        };
        match OPTIONS.iter().find(|(field, option)| is_it(*field) && !text.contains(option)) {
            Some(("ports", _)) if text.contains("remove its") => {
                format!("{path} (--no-port){rest}")
            }
            Some((_, option)) => format!("{path} ({option}){rest}"),
            None => word.into(),
        }
    };
    let explained: String = text.split_inclusive(' ').map(explain).collect();
    if explained == text { error } else { anyhow::Error::msg(explained) }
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
    fn every_setting_has_an_option_that_sets_it() {
        let all = settings::parse(&json!({ "image": "a", "check": {} })).unwrap().to_json();
        for (table, fields) in all.as_object().unwrap() {
            for (key, _) in fields.as_object().into_iter().flatten() {
                assert!(OPTIONS.iter().any(|it| it.0 == format!("{table}.{key}")), "{table}.{key}");
            }
        }
        for (field, option) in OPTIONS {
            let value = match option {
                "--label" | "--env" => "a=b",
                "--without-majority" => "keep-running",
                _ => "7",
            };
            let body = run(&format!("run a.wasm {option} {value}")).specification("a".into());
            assert!(body.pointer(&format!("/{}", field.replace('.', "/"))).is_some(), "{option}");
        }
    }

    #[test]
    fn errors_name_options() {
        let body = run("run a.wasm --surge 0").specification("a".into());
        assert_eq!(
            name_options(settings::parse(&body).unwrap_err().into()).to_string(),
            "update.surge (--surge): must not be 0 while update.unavailable (--unavailable) is 0"
        );
        let advice = name_options(anyhow::anyhow!("remove its ports; see")).to_string();
        assert_eq!(advice, "remove its ports (--no-port); see");
    }

    #[test]
    fn plain_numbers_have_the_unit_of_their_option() {
        let body = |options| run(&format!("run a.wasm {options}")).specification("a".into());
        let plain = body("--memory 512 --cpu 500 --deadline 90 --min-healthy 0.5");
        assert_eq!(body("--memory 512Mi --cpu 500m --deadline 1m30s --min-healthy 500ms"), plain);
        assert_eq!(plain["update"], json!({ "deadline_ms": 90_000, "min_healthy_ms": 500 }));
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
            --label zone=b --strategy bin_pack --no-move --disruptions 0 --no-port --restart never --dry-run \
            --no-compile";
        let run = run(line);
        let expected = json!({
            "image": "a", "arguments": [], "ports": [], "restart": "never", "replicas": 2, "priority": 7,
            "reserved": 8, "compile": false,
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
