//! `coterie`, or `scripts/cluster` in a checkout: creates and controls clusters of virtual machines.

pub mod accel;
mod allowed;
mod api;
mod append;
pub mod backup;
mod boot;
mod booted;
pub mod client;
mod command_line;
mod config;
pub mod console;
mod containers;
mod copies;
pub mod disks;
mod doctor;
mod export;
mod founders;
pub mod keys;
pub mod launch;
mod logs;
pub mod machine;
pub mod members;
mod mesh;
pub(crate) mod moved;
pub mod network;
mod paused;
pub(crate) mod places;
mod ports;
pub mod process;
pub mod qmp;
pub(crate) mod reference;
mod removal;
mod roster;
mod serial_log;
mod socket;
mod starts;
pub mod state;
pub mod status;
mod strays;
pub mod supervisor;
pub mod token;
mod traces;
mod tracing;
pub mod up;
pub mod upgrade;

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use serde_json::Value;
use vswitch::control::Request;

use crate::{image, interrupt, program, script};
use command_line::{Action, HELP, Invocation};
use process::Role;
use state::{Accel, Description, Folder, Reads};

/// Runs the command of the command line.
///
/// # Errors
/// If the command line is wrong, or the command fails.
pub fn main(arguments: Vec<OsString>) -> anyhow::Result<ExitCode> {
    let Invocation { name, state, action } = command_line::parse(arguments)?;
    if let Some(state) = state {
        places::choose(state);
    }
    let folder = places::find(&name)?;
    match action {
        Action::Help => write!(std::io::stdout(), "{}", script::help("cluster", HELP))?,
        Action::Version => print_version()?,
        Action::Doctor { is_json } => return doctor::run(&folder, is_json),
        Action::Completion { script } => write!(std::io::stdout(), "{script}")?,
        Action::Manual => write!(std::io::stdout(), "{}", reference::manual::page())?,
        Action::List => list()?,
        Action::Up(options) => {
            up::check(&options).map_err(anyhow::Error::msg)?;
            build_image(&options)?;
            up::up(folder, &options)?;
        }
        Action::Down { wipe } => down(folder, wipe)?,
        Action::Status { is_json, is_check } => {
            return show_status(&enter(&folder)?, is_json, is_check);
        }
        Action::Console { is_json } => token::show(&enter(&folder)?, is_json)?,
        Action::Shell { node } => {
            let node = enter(&folder)?.parse_node(&node)?;
            return console::attach(&machine::serial_socket(node), node);
        }
        Action::Run { node, command } => return run(&enter(&folder)?, &node, &command),
        Action::Logs { node, follow } => logs::show(enter(&folder)?.parse_node(&node)?, follow)?,
        Action::Kill { node } => {
            let (_folder, description) = change(folder)?;
            let node = description.parse_node(&node)?;
            anyhow::ensure!(is_running(node), "node {node} is not running");
            launch::kill_nodes([node].into_iter())?;
            starts::record(&description, node);
            writeln!(std::io::stdout(), "killed node {node}")?;
        }
        Action::Stop { node } => {
            let (_folder, description) = change(folder)?;
            let node = description.parse_node(&node)?;
            launch::stop_node(node)?;
            starts::record(&description, node);
            writeln!(std::io::stdout(), "stopped node {node}")?;
        }
        Action::Start { node } => start(folder, &node)?,
        Action::Add { is_json, settings } => members::add(folder, &settings, is_json)?,
        Action::Remove { node, options } => removal::remove(folder, &node, options)?,
        Action::Upgrade(options) => upgrade::run(folder, &options)?,
        Action::Pause { node } => pause(&enter(&folder)?, &node)?,
        Action::Resume { node } => control(&enter(&folder)?, &node, "cont", "resumed")?,
        Action::Fault(request) => {
            network::command(&enter(&folder)?, &request)?;
        }
        Action::Allow { port } => allowed::allow(folder, port)?,
        Action::Deny { port } => allowed::deny(folder, port)?,
        Action::Allowed { is_json } => allowed::list(&enter(&folder)?, is_json)?,
        Action::Trace(query) => traces::show(&enter(&folder)?, &query)?,
        Action::Mesh(command) => mesh::run(folder, &command)?,
        Action::Containers(command) => containers::run(&folder, &command)?,
        Action::Backup { command, is_json } => backup::run(folder, command, is_json)?,
        Action::Export(request) => export::run(folder, &request)?,
        Action::Net { is_json } => net(&enter(&folder)?, is_json)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn print_version() -> std::io::Result<()> {
    let image = image::embedded().map(|image| format!(" (image {})", image.id()));
    let (name, version) = (program::NAME, program::version());
    writeln!(std::io::stdout(), "{name} {version}{}", image.unwrap_or_default())
}

/// Checks for QEMU, and builds or unpacks the image that `up` boots, unless the user provides one.
fn build_image(options: &up::Options) -> anyhow::Result<()> {
    doctor::require_qemu()?;
    if options.image.is_none() {
        image::prepare(options.is_adversary)?;
    }
    Ok(())
}

/// Loads the cluster's description and changes to its folder.
fn enter(folder: &Folder) -> anyhow::Result<Description> {
    let description = folder.load()?.with_context(|| {
        let up = script::on_cluster(folder.name(), "up");
        format!("cluster '{}' does not exist; create it with '{up}'", folder.name())
    })?;
    folder.enter()?;
    serial_log::limit_all(description.node_numbers());
    Ok(description)
}

/// The same, with a lock that keeps others from changing the cluster.
fn change(mut folder: Folder) -> anyhow::Result<(Folder, Description)> {
    let description = enter(&folder)?;
    folder.lock()?;
    Ok((folder, description))
}

fn is_running(node: u16) -> bool {
    process::running(Path::new(".")).contains_key(&Role::Node(node))
}

fn down(folder: Folder, wipe: bool) -> anyhow::Result<()> {
    let has_stopped = stop_strays(&folder)?;
    if folder.load()?.is_none() {
        if !has_stopped {
            writeln!(std::io::stdout(), "cluster '{}' does not exist", folder.name())?;
        }
        return Ok(());
    }
    let (folder, description) = change(folder)?;
    launch::stop_all(&description)?;
    let is_unmounted =
        |node| matches!(disks::problem(&description, node), Ok(Some(disks::Problem::Unmounted)));
    if wipe && description.node_numbers().any(is_unmounted) {
        folder.remove()?;
        let (name, volume) = (folder.name(), description.disk_dir.unwrap_or_default());
        writeln!(
            std::io::stdout(),
            "deleted cluster '{name}'; its disks were not found in {}",
            volume.display()
        )?;
    } else if wipe {
        for node in description.node_numbers() {
            let disk = disks::path(&description, node);
            // It may not exist.
            let _ = std::fs::remove_file(disk);
        }
        folder.remove()?;
        writeln!(std::io::stdout(), "deleted cluster '{}' and its disks", folder.name())?;
    } else {
        writeln!(
            std::io::stdout(),
            "stopped cluster '{}'; its disks are kept (delete them with '{}')",
            folder.name(),
            script::on_cluster(folder.name(), "down --wipe")
        )?;
    }
    Ok(())
}

fn show_status(
    description: &Description,
    is_json: bool,
    is_check: bool,
) -> anyhow::Result<ExitCode> {
    let nodes = removal::statuses(description);
    let founders = founders::Founders::of(description, &nodes);
    if is_json {
        let mut report = status::to_json(description, &nodes);
        report["ledger"] = founders.map(|founders| founders.to_json()).into();
        writeln!(std::io::stdout(), "{report}")?;
    } else {
        write!(std::io::stdout(), "{}", status::to_table(description, &nodes))?;
        // That a stopped cluster has no quorum is no news.
        let is_on = nodes.iter().any(|status| status.pid.is_some());
        if let Some(problem) =
            founders.filter(|it| is_on || !it.has_quorum()).and_then(|it| it.problem())
        {
            writeln!(std::io::stdout(), "{problem}")?;
        }
    }
    if let Some(notice) = upgrade::notice() {
        eprintln!("{notice}");
    }
    if supervisor::is_missed() {
        let up = script::on_this_cluster("up");
        eprintln!("the supervisor, which runs the gateway, has stopped; restart it with '{up}'");
    }
    anyhow::ensure!(!is_check || status::serves(description, &nodes), "the cluster does not serve");
    Ok(ExitCode::SUCCESS)
}

/// Stops machines of this name that no other command finds. Returns whether there were any.
fn stop_strays(folder: &Folder) -> anyhow::Result<bool> {
    let mut strays = strays::find(&places::all()?);
    strays.retain(|stray| stray.name() == folder.name());
    let is_running = process::running(folder.path()).keys().any(|role| role.is_node());
    let mut has_stopped = false;
    for stray in strays {
        // If the cluster itself is running, it is meant, and not one that was deleted elsewhere.
        if stray.is_lost() && (!is_running || stray.was_in(folder.path())) {
            stray.end()?;
            let (size, name) = (stray.size(), folder.name());
            writeln!(std::io::stdout(), "stopped {size} of the deleted cluster '{name}'")?;
            has_stopped = true;
        } else if !folder.exists() {
            eprintln!("{}", stray.describe());
        }
    }
    Ok(has_stopped)
}

/// How long to wait until a node answers. After that it is assumed to be reading its disk.
const STARTS_WITHIN: Duration = Duration::from_secs(20);

fn start(folder: Folder, node: &str) -> anyhow::Result<()> {
    let (_folder, description) = change(folder)?;
    let node = description.parse_node(node)?;
    interrupt::watch()?;
    if let Some(problem) = disks::problem(&description, node)?.filter(|_| !is_running(node)) {
        anyhow::bail!(problem.explain(&description, node));
    }
    network::start(&description)?;
    let mut children = [(node, launch::start_node(&description, node)?)];
    // It can only serve if a majority is running, so it is enough that it answers.
    let deadline = crate::clock::now() + STARTS_WITHIN;
    while crate::clock::now() < deadline {
        if let Err(interrupted) = interrupt::check() {
            launch::kill_nodes([node].into_iter())?;
            return Err(interrupted);
        }
        launch::check_machines(&mut children)?;
        paused::check(node)?;
        if client::raft_status(description.http_port(node)).is_ok() {
            disks::note_formatted(&description)?;
            break;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    writeln!(std::io::stdout(), "started node {node}")?;
    Ok(())
}

/// Runs one command on the shell of a node.
fn run(description: &Description, node: &str, command: &str) -> anyhow::Result<ExitCode> {
    let node = description.parse_node(node)?;
    let answer = console::run(&machine::serial_socket(node), command)?;
    let is_success = answer.status == 0;
    if is_success {
        write!(std::io::stdout(), "{}", answer.output)?;
    } else {
        eprint!("{}", answer.output);
    }
    Ok(if is_success { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Pauses a node's machine.
fn pause(description: &Description, node: &str) -> anyhow::Result<()> {
    anyhow::ensure!(
        description.reads == Reads::Index || description.accel == Accel::Kvm,
        "cannot pause a node of a cluster with reads by lease: without KVM its clock would stop as well, and \
         it could serve stale data afterwards"
    );
    control(description, node, "stop", "paused")
}

/// Runs a QMP command on a node's machine.
fn control(description: &Description, node: &str, command: &str, done: &str) -> anyhow::Result<()> {
    let node = description.parse_node(node)?;
    anyhow::ensure!(is_running(node), "node {node} is not running");
    paused::thaw(node)?;
    qmp::execute(&machine::qmp_socket(node), command)?;
    writeln!(std::io::stdout(), "{done} node {node}")?;
    Ok(())
}

fn net(description: &Description, is_json: bool) -> anyhow::Result<()> {
    let mut ports = network::command(description, &Request::Ports)?;
    if let Some(ports) = ports["ports"].as_array_mut() {
        ports.retain(|port| port["name"] != network::switch::GATEWAY_PORT);
    }
    if is_json {
        writeln!(std::io::stdout(), "{}", ports["ports"])?;
        return Ok(());
    }
    writeln!(
        std::io::stdout(),
        "{:>4}  {:7}  {:>12}  {:>12}  {:>8}  {:>8}",
        "NODE",
        "LINK",
        "FRAMES IN",
        "FRAMES OUT",
        "REFUSED",
        "DROPPED"
    )?;
    for port in ports["ports"].as_array().into_iter().flatten() {
        let statistics = &port["statistics"];
        let sum = |field: &str| -> u64 {
            let causes = statistics[field].as_object().into_iter().flatten();
            causes.filter_map(|(_, count)| count.as_u64()).sum()
        };
        writeln!(
            std::io::stdout(),
            "{:>4}  {:7}  {:>12}  {:>12}  {:>8}  {:>8}",
            port["name"].as_str().unwrap_or_default(),
            if port["plugged"] == Value::Bool(true) { "up" } else { "down" },
            statistics["frames_in"].as_u64().unwrap_or_default(),
            statistics["frames_out"].as_u64().unwrap_or_default(),
            sum("refused"),
            sum("dropped"),
        )?;
    }
    Ok(())
}

fn list() -> anyhow::Result<()> {
    let folders = places::all()?;
    let mut last = None;
    for folder in &folders {
        let Ok(Some(description)) = folder.load() else { continue };
        let running = status::processes(folder.path(), &description);
        let nodes = running.keys().filter(|role| role.is_node()).count();
        let is_hidden = last.replace(folder.name()) == Some(folder.name());
        let note = match is_hidden {
            true => format!(" in {}, hidden by the one above", folder.path().display()),
            false => String::new(),
        };
        writeln!(
            std::io::stdout(),
            "{}: {nodes} of {} nodes running{note}",
            folder.name(),
            description.nodes.len()
        )?;
    }
    for stray in strays::find(&folders) {
        writeln!(std::io::stdout(), "{}", stray.describe())?;
    }
    Ok(())
}

/// Makes a path from the command line absolute.
fn absolute(path: &Path) -> anyhow::Result<PathBuf> {
    std::path::absolute(path).with_context(|| format!("{}", path.display()))
}
