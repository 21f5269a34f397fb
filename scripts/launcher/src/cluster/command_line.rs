//! The command line of `coterie`.

mod backup;
mod containers;
mod export;
mod mesh;
mod program;
mod upgrade;
mod values;

use std::ffi::OsString;
use std::num::NonZeroU16;
use std::path::PathBuf;

use lexopt::prelude::*;
use vswitch::control::Request;

use super::containers::Patience;
use super::mesh::{Apply, Command};
use super::removal;
use super::traces::{Format, Query};
use super::up::Options;
use super::{absolute, config, tracing};
pub(super) use program::accepts;
use values::{
    parse_accel, parse_clients, parse_format, parse_groups, parse_machine, parse_net,
    parse_probability, parse_reads, parse_services, parse_state, parse_timeout,
};

/// scripts/cluster prints the same file, so that its help needs no build.
pub(super) const HELP: &str = include_str!("help.txt");

/// The synopsis of each command, for errors. The help has the same lines.
const USAGE: &str = "\
  up [OPTION]...
  down [--wipe]
  status [--json] [--check]
  console [--json]
  list
  add [--append 'WORD...'] [--json]
  remove NODE [--keep-disk] [--wait SECONDS] [--force] [--abandon-ledger]
  upgrade [--image FILE] [--hold] [--rollback] [--timeout SECONDS] [--wait SECONDS] [--force] [--json]
  backup FILE [--force] [--verify] [--json]
  restore FILE [OPTION]... [--verify] [--json]
  recover --from NODE [--into NAME] [OPTION]... [--dry-run] [--json]
  export libvirt|systemd|nomad|kubevirt DIR [OPTION]... [--json]
  trace [ID] [--json] [--format NAME] [--output FILE]
  start NODE
  stop NODE
  kill NODE
  pause NODE
  resume NODE
  shell NODE
  sh NODE 'COMMAND'
  logs NODE [-f]
  net [--json]
  partition '1,2|3'
  link NODE NODE [--drop P] [--delay MS] [--jitter MS] [--duplicate P] [--one-way]
  heal
  capture NODE FILE
  capture NODE --stop
  allow PORT
  deny PORT
  allowed [--json]
  apply FILE [--dry-run] [--prune] [--timeout SECONDS] [--json]
  get [-o toml|json]
  expose SERVICE PORT
  unexpose PORT
  exposed [--json]
  run FILE [OPTION]... [-- ARGUMENT...]
  ps [--json]
  logs NAME[/N] [-f]
  snapshot NAME[/N] [--output FILE] [--json]
  migrate NAME[/N] [--to NODE] [--dry-run] [--json]
  drain NODE [--wait SECONDS] [--undo] [--dry-run] [--json]
  rm NAME
  images [--json]
  doctor [--json]
  completion bash|zsh|fish
  manual
";

/// A parsed command line.
#[derive(Debug)]
pub(super) struct Invocation {
    pub(super) name: String,
    /// The directory of the clusters, if it is not the default.
    pub(super) state: Option<PathBuf>,
    pub(super) action: Action,
}

/// A command with its arguments.
#[derive(Debug)]
pub(super) enum Action {
    Help,
    Version,
    Doctor { is_json: bool },
    Completion { script: &'static str },
    Manual,
    List,
    Up(Options),
    Down { wipe: bool },
    Status { is_json: bool, is_check: bool },
    Console { is_json: bool },
    Shell { node: String },
    Run { node: String, command: String },
    Logs { node: String, follow: bool },
    Kill { node: String },
    Stop { node: String },
    Start { node: String },
    Add { is_json: bool, settings: String },
    Remove { node: String, options: removal::Options },
    Upgrade(super::upgrade::Options),
    Pause { node: String },
    Resume { node: String },
    Fault(Request),
    Net { is_json: bool },
    Allow { port: u16 },
    Deny { port: u16 },
    Allowed { is_json: bool },
    Trace(Query),
    Backup { command: super::backup::Command, is_json: bool },
    Export(super::export::Request),
    Mesh(Command),
    Containers(super::containers::Command),
}

/// The positional arguments and options of one command.
#[derive(Debug, Default)]
struct Arguments {
    values: Vec<String>,
    /// The names of the options that were given.
    options: Vec<String>,
    up: Options,
    trace: Query,
    apply: Apply,
    run: super::containers::Run,
    changes: super::export::Changes,
    patience: Patience,
    to: Option<String>,
    undo: bool,
    holds: bool,
    is_rollback: bool,
    from: Option<String>,
    into: Option<String>,
    verifies: bool,
    /// A file for `trace` and `snapshot`, and a syntax for `get`.
    output: Option<PathBuf>,
    config: Option<PathBuf>,
    wipe: bool,
    is_json: bool,
    is_check: bool,
    keeps_disk: bool,
    abandons_ledger: bool,
    follow: bool,
    stop: bool,
    one_way: bool,
    drop_per_mille: u16,
    duplicate_per_mille: u16,
    delay_ms: u32,
    jitter_ms: u32,
}

pub(super) fn parse(arguments: Vec<OsString>) -> anyhow::Result<Invocation> {
    let mut parser = lexopt::Parser::from_args(arguments);
    let mut name = crate::script::default_cluster();
    let (mut command, mut state) = (None, None);
    let mut rest = Arguments::default();
    while let Some(argument) = parser.next()? {
        match argument {
            Long("name") if command.as_deref() == Some("run") => {
                rest.run.name = Some(parser.value()?.string()?);
            }
            Long("name") => name = parser.value()?.string()?,
            Long("state") => state = Some(parse_state(parser.value()?)?),
            Long("help") | Short('h') => {
                return Ok(Invocation { name, state, action: Action::Help });
            }
            Long("version") | Short('V') => {
                return Ok(Invocation { name, state, action: Action::Version });
            }
            Value(word) if command.is_none() => command = Some(word.string()?),
            Value(value) => rest.values.push(value.string()?),
            Long(option) => {
                let option = option.to_owned();
                rest.take_option(&option, &mut parser)?;
            }
            Short('f') => rest.take_option("follow", &mut parser)?,
            Short('o') => rest.take_option("output", &mut parser)?,
            Short(_) => return Err(argument.unexpected().into()),
        }
    }
    let Some(command) = command else {
        return match rest.options.first() {
            Some(option) => Err(usage_error(format!("missing command for --{option}"))),
            None => Ok(Invocation { name, state, action: Action::Help }),
        };
    };
    Ok(Invocation { name, state, action: rest.into_action(&command)? })
}

impl Arguments {
    fn take_option(&mut self, option: &str, parser: &mut lexopt::Parser) -> anyhow::Result<()> {
        match option {
            "nodes" => self.up.nodes = Some(parser.value()?.parse()?),
            "net" | "switch" => {
                self.up.net = Some(parser.value()?.parse_with(parse_net)?);
            }
            "clients" => self.up.clients = Some(parser.value()?.parse_with(parse_clients)?),
            "ovs-db" => {
                self.up.ovs_db = Some(absolute(&PathBuf::from(parser.value()?))?);
            }
            "machine" => {
                self.up.machine = Some(parser.value()?.parse_with(parse_machine)?);
            }
            "accel" => {
                self.up.accel = Some(parser.value()?.parse_with(parse_accel)?);
            }
            "services" => {
                self.up.services = Some(parser.value()?.parse_with(parse_services)?);
            }
            "config" => self.config = Some(PathBuf::from(parser.value()?)),
            "memory" => self.up.memory_mib = Some(parser.value()?.parse()?),
            "disk-size" => self.up.disk_mib = Some(parser.value()?.parse()?),
            "port-base" => self.up.port_base = Some(parser.value()?.parse()?),
            "reads" => {
                self.up.reads = Some(parser.value()?.parse_with(parse_reads)?);
            }
            "http" => self.up.http = Some(parser.value()?.parse_with(super::token::Http::parse)?),
            "ring-size" => self.up.ring_size = Some(parser.value()?.parse()?),
            "packed" => self.up.is_packed = Some(true),
            "adversary" => self.up.is_adversary = true,
            "append" => self.up.append = Some(parser.value()?.string()?),
            "disk-dir" => {
                self.up.disk_dir = Some(absolute(&PathBuf::from(parser.value()?))?);
            }
            "image" => {
                self.up.image = Some(absolute(&PathBuf::from(parser.value()?))?);
            }
            "trace" => {
                self.up.trace =
                    Some(parser.value()?.parse_with(|text| tracing::check_sampling(text.into()))?)
            }
            "otlp" => {
                self.up.otlp =
                    Some(parser.value()?.parse_with(|text| tracing::check_collector(text.into()))?)
            }
            "format" => self.trace.format = parser.value()?.parse_with(parse_format)?,
            "output" => self.output = Some(parser.value()?.into()),
            "dry-run" => self.apply.is_dry_run = true,
            "prune" => self.apply.prunes = true,
            "timeout" => self.apply.timeout_s = Some(parser.value()?.parse_with(parse_timeout)?),
            _ if containers::is_run_option(option) => self.take_run_option(option, parser)?,
            _ if export::is_option(option) => self.take_export_option(option, parser)?,
            "wait" => self.patience.wait_s = parser.value()?.parse()?,
            "force" => self.patience.is_forced = true,
            "to" => self.to = Some(parser.value()?.string()?),
            "from" => self.from = Some(parser.value()?.string()?),
            "into" => self.into = Some(parser.value()?.string()?),
            "verify" => self.verifies = true,
            "undo" => self.undo = true,
            "hold" => self.holds = true,
            "rollback" => self.is_rollback = true,
            "wipe" => self.wipe = true,
            "check" => self.is_check = true,
            "abandon-ledger" => self.abandons_ledger = true,
            "keep-disk" => self.keeps_disk = true,
            "json" => self.is_json = true,
            "follow" => self.follow = true,
            "stop" => self.stop = true,
            "one-way" => self.one_way = true,
            "drop" => {
                self.drop_per_mille = parser.value()?.parse_with(parse_probability)?;
            }
            "duplicate" => {
                self.duplicate_per_mille = parser.value()?.parse_with(parse_probability)?;
            }
            "delay" => self.delay_ms = parser.value()?.parse()?,
            "jitter" => self.jitter_ms = parser.value()?.parse()?,
            _ => return Err(Long(option).unexpected().into()),
        }
        self.options.push(option.into());
        Ok(())
    }

    /// The positional arguments of a command, if there are as many as it takes.
    fn exactly<const N: usize>(&mut self, command: &str) -> anyhow::Result<[String; N]> {
        let values = std::mem::take(&mut self.values);
        values.try_into().map_err(|values: Vec<String>| {
            let problem = if values.len() < N { "missing" } else { "too many" };
            usage_error(format!("{problem} arguments for '{command}'\n{}", usage(command)))
        })
    }

    /// The only argument of a command, a TCP port.
    fn port(&mut self, command: &str) -> anyhow::Result<u16> {
        let [text] = self.exactly(command)?;
        parse_port(&text)
    }

    fn into_action(mut self, command: &str) -> anyhow::Result<Action> {
        let options = std::mem::take(&mut self.options);
        let action = match command {
            "sh" => {
                let [node, command] = self.exactly(command)?;
                Action::Run { node, command }
            }
            "partition" => {
                let [groups] = self.exactly(command)?;
                Action::Fault(Request::Partition { groups: parse_groups(&groups) })
            }
            "link" => {
                let [from, to] = self.exactly(command)?;
                Action::Fault(self.link(from, to))
            }
            "capture" if self.stop => {
                let [port] = self.exactly(command)?;
                Action::Fault(Request::CaptureStop { port })
            }
            "capture" => {
                let [port, file] = self.exactly(command)?;
                Action::Fault(Request::Capture { port, file: absolute(&PathBuf::from(file))? })
            }
            "backup" | "restore" | "recover" => self.into_backup_action(command)?,
            "upgrade" => self.into_upgrade_action()?,
            "export" => self.into_export_action()?,
            "trace" => Action::Trace(self.trace_query()?),
            "apply" | "get" | "expose" | "unexpose" | "exposed" => {
                Action::Mesh(self.into_mesh_command(command)?)
            }
            _ if self.is_for_containers(command) => {
                Action::Containers(self.into_container_command(command)?)
            }
            "doctor" | "completion" | "manual" | "audit" => self.into_program_action(command)?,
            "allow" => Action::Allow { port: self.port(command)? },
            "deny" => Action::Deny { port: self.port(command)? },
            "shell" | "logs" | "kill" | "stop" | "start" | "pause" | "resume" | "remove" => {
                let [node] = self.exactly(command)?;
                self.of_node(command, node)
            }
            "up" | "down" | "status" | "console" | "net" | "heal" | "add" | "allowed" | "list"
            | "help" => {
                let [] = self.exactly(command)?;
                self.of_cluster(command)?
            }
            _ => return Err(usage_error(format!("unknown command '{command}'"))),
        };
        for option in options {
            let commands = commands_with(&option);
            if !commands.contains(&command) {
                let commands = commands.join("', '");
                return Err(usage_error(format!("--{option} is an option of '{commands}'")));
            }
        }
        Ok(action)
    }

    fn trace_query(mut self) -> anyhow::Result<Query> {
        if !self.values.is_empty() {
            let [text] = self.exactly("trace")?;
            let invalid = || {
                usage_error(format!("invalid trace ID '{text}': expected 32 hexadecimal digits"))
            };
            self.trace.id = Some(
                trace::TraceId::parse(text.to_ascii_lowercase().as_bytes()).ok_or_else(invalid)?,
            );
        }
        if self.is_json && self.trace.format == Format::Text {
            self.trace.format = Format::Json;
        }
        let file = self.output.take().or(self.trace.default_output()).filter(|file| file != "-");
        Ok(Query { output: file.as_deref().map(absolute).transpose()?, ..self.trace })
    }

    fn of_node(&self, command: &str, node: String) -> Action {
        match command {
            "shell" => Action::Shell { node },
            "logs" => Action::Logs { node, follow: self.follow },
            "kill" => Action::Kill { node },
            "stop" => Action::Stop { node },
            "start" => Action::Start { node },
            "remove" => {
                let Self { keeps_disk, abandons_ledger, patience, .. } = *self;
                Action::Remove {
                    node,
                    options: removal::Options { keeps_disk, abandons_ledger, patience },
                }
            }
            "pause" => Action::Pause { node },
            _ => Action::Resume { node },
        }
    }

    fn into_up_options(self) -> anyhow::Result<Options> {
        Ok(match &self.config {
            Some(file) => self.up.or(config::read(file)?),
            None => self.up,
        })
    }

    fn of_cluster(self, command: &str) -> anyhow::Result<Action> {
        Ok(match command {
            "up" => Action::Up(self.into_up_options()?),
            "down" => Action::Down { wipe: self.wipe },
            "status" => Action::Status { is_json: self.is_json, is_check: self.is_check },
            "console" => Action::Console { is_json: self.is_json },
            "net" => Action::Net { is_json: self.is_json },
            "heal" => Action::Fault(Request::Heal),
            "add" => {
                Action::Add { is_json: self.is_json, settings: self.up.append.unwrap_or_default() }
            }
            "allowed" => Action::Allowed { is_json: self.is_json },
            "list" => Action::List,
            _ => Action::Help,
        })
    }

    fn link(&self, from: String, to: String) -> Request {
        Request::Link {
            from,
            to,
            loss_per_mille: self.drop_per_mille,
            duplicate_per_mille: self.duplicate_per_mille,
            delay_ms: self.delay_ms,
            jitter_ms: self.jitter_ms,
            one_way: self.one_way,
        }
    }
}

fn parse_port(text: &str) -> anyhow::Result<u16> {
    let invalid = |_| usage_error(format!("invalid port '{text}': expected 1 to 65535"));
    text.parse().map(NonZeroU16::get).map_err(invalid)
}

/// The commands that have an option.
fn commands_with(option: &str) -> &'static [&'static str] {
    match option {
        "wipe" => &["down"],
        "json" => &[
            "status", "console", "net", "add", "allowed", "trace", "apply", "get", "exposed", "ps",
            "images", "snapshot", "migrate", "drain", "upgrade", "backup", "restore", "recover",
            "doctor", "export",
        ],
        _ if containers::is_run_option(option) => &["run"],
        _ if export::is_option(option) => &["export"],
        "append" => &["up", "add", "restore", "recover", "export"],
        "wait" => &["drain", "remove", "upgrade"],
        "hold" | "rollback" => &["upgrade"],
        "image" => &["up", "upgrade", "restore", "recover", "export"],
        "undo" => &["drain"],
        "to" => &["migrate"],
        "memory" => &["up", "run", "restore", "recover", "export"],
        "from" | "into" => &["recover"],
        "verify" => &["backup", "restore"],
        "format" => &["trace"],
        "output" => &["trace", "get", "snapshot"],
        "dry-run" => &["apply", "run", "migrate", "drain", "recover"],
        "prune" => &["apply"],
        "timeout" => &["apply", "upgrade"],
        "check" => &["status"],
        "keep-disk" | "abandon-ledger" => &["remove"],
        "force" => &["remove", "backup", "upgrade"],
        "follow" => &["logs"],
        "stop" => &["capture"],
        "one-way" | "drop" | "duplicate" | "delay" | "jitter" => &["link"],
        _ => &["up", "restore", "recover", "export"],
    }
}

/// The lines that show how a command is called.
fn usage(command: &str) -> String {
    let lines = USAGE.lines().map(str::trim_start);
    let lines = lines.filter(|line| line.split(' ').next() == Some(command));
    let program = crate::script::call("cluster");
    lines.map(|line| format!("usage: {program} {line}")).collect::<Vec<_>>().join("\n")
}

/// An error that ends the program with the exit status of a wrong command line.
fn usage_error(text: String) -> anyhow::Error {
    lexopt::Error::Custom(text.into()).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::{Net, Reads, Services};
    use crate::cluster::up::AccelOption;

    fn action(line: &str) -> anyhow::Result<Action> {
        parse(line.split(' ').map(OsString::from).collect()).map(|invocation| invocation.action)
    }

    #[test]
    fn commands_and_their_options() {
        let Action::Up(options) = action("up --nodes 5 --net socket --machine microvm").unwrap()
        else {
            panic!("not up");
        };
        assert_eq!((options.nodes, options.net), (Some(5), Some(Net::Socket)));
        let Action::Up(options) = action("up --switch ovs").unwrap() else { panic!("not up") };
        assert_eq!(options.net, Some(Net::Ovs));
        let Action::Up(options) = action("up --ring-size 1024").unwrap() else { panic!("not up") };
        assert_eq!(options.ring_size, Some(1024));
        let Action::Up(options) = action("up --packed").unwrap() else { panic!("not up") };
        assert_eq!(options.is_packed, Some(true));
        let Action::Up(options) = action("up --reads lease").unwrap() else { panic!("not up") };
        assert_eq!(options.reads, Some(Reads::Lease));
        let Action::Up(options) = action("up --services bft --accel tcg").unwrap() else {
            panic!("not up");
        };
        assert_eq!(options.services, Some(Services::Bft));
        assert_eq!(options.accel, Some(AccelOption::Tcg));
        let Action::Fault(Request::Partition { groups }) = action("partition 1,2|3").unwrap()
        else {
            panic!("not a partition");
        };
        assert_eq!(groups, [vec!["1".to_string(), "2".into()], vec!["3".into()]]);
        let Action::Fault(Request::Link { loss_per_mille, delay_ms, .. }) =
            action("link 1 2 --drop 5% --delay 20").unwrap()
        else {
            panic!("not a link");
        };
        assert_eq!((loss_per_mille, delay_ms), (50, 20));
        let removal = action("remove 4 --keep-disk").unwrap();
        assert!(matches!(removal, Action::Remove { options, .. } if options.keeps_disk));
        let status = action("status --check").unwrap();
        assert!(matches!(status, Action::Status { is_json: false, is_check: true }));
        assert!(matches!(action("add --json").unwrap(), Action::Add { is_json: true, .. }));
        assert!(matches!(action("logs 2 -f").unwrap(), Action::Logs { follow: true, .. }));
    }

    #[test]
    fn options_may_stand_before_the_command() {
        let Action::Up(options) = action("--port-base 7300 --packed up --nodes 2").unwrap() else {
            panic!("not up");
        };
        assert_eq!((options.port_base, options.nodes), (Some(7_300), Some(2)));
        assert!(matches!(action("-f logs 2").unwrap(), Action::Logs { follow: true, .. }));
        let error = action("--port-base 7300 down").unwrap_err().to_string();
        assert_eq!(error, "--port-base is an option of 'up', 'restore', 'recover', 'export'");
        let error = action("--wipe").unwrap_err().to_string();
        assert_eq!(error, "missing command for --wipe");
    }

    #[test]
    fn errors_show_how_a_command_is_called() {
        let error = action("sh 1").unwrap_err().to_string();
        let program = crate::script::call("cluster");
        assert_eq!(
            error,
            format!("missing arguments for 'sh'\nusage: {program} sh NODE 'COMMAND'")
        );
        let error = action("capture 1 a b").unwrap_err().to_string();
        assert!(
            error.starts_with("too many arguments") && error.contains("NODE --stop"),
            "{error}"
        );
    }

    #[test]
    fn the_help_has_every_synopsis() {
        for synopsis in USAGE.lines().map(str::trim_start) {
            let is_there = |line: &str| {
                let rest = line.strip_prefix("  ").and_then(|line| line.strip_prefix(synopsis));
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("  "))
            };
            assert!(HELP.lines().any(is_there), "{synopsis}");
            let command = synopsis.split_whitespace().next().unwrap();
            let values = if command == "run" { "" } else { " a b c d" };
            let error = action(&format!("{command}{values}")).unwrap_err().to_string();
            assert!(error.contains(synopsis), "{error}");
        }
    }

    #[test]
    fn mistakes() {
        for line in [
            "dance",
            "allow",
            "allow 0",
            "deny 65536",
            "allowed 80",
            "up --clients pigeons",
            "up --nodes many",
            "up --net tin-cans",
            "up --reads minds",
            "up --services tea",
            "up --accel now",
            "up --ring-size 65536",
            "down --config images/bft.toml",
            "up --wipe",
            "down --nodes 3",
            "kill",
            "kill 1 2",
            "link 1 2 --drop 2",
            "link 1",
            "status extra",
            "add 4",
            "remove",
            "remove 4 --json",
            "logs 1 -x",
        ] {
            let error = action(line).expect_err(line);
            assert!(error.downcast_ref::<lexopt::Error>().is_some(), "{line}: {error}");
        }
    }

    #[test]
    fn probabilities() {
        assert_eq!(parse_probability("0.5"), Ok(500));
        assert_eq!(parse_probability("100%"), Ok(1_000));
        assert_eq!(parse_probability("0"), Ok(0));
        assert!(parse_probability("-1").is_err() && parse_probability("nan").is_err());
    }
}
