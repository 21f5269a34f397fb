//! The grammar of the command line, from which the help, the completion and the manual page are derived.

pub(crate) mod completion;
mod help;
mod installation;
pub(crate) mod manual;
mod selection;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgAction, FromArgMatches, Subcommand};
use hostkit::arguments::absolute_path;
use hostkit::program::UsageError;
use hostkit::{image, script};

use crate::arguments::Reach;
use crate::{VERSION, backups, clusters, containers, network, nodes, security};
pub(crate) use selection::Selection;

/// Creates and controls clusters of virtual machines
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Clusters(clusters::Command),
    #[command(flatten)]
    Backups(backups::Command),
    #[command(flatten)]
    Security(security::Command),
    #[command(flatten)]
    Nodes(nodes::Command),
    #[command(flatten)]
    Network(network::Command),
    #[command(flatten)]
    Mesh(crate::mesh::Command),
    #[command(flatten)]
    Containers(containers::Command),
    #[command(flatten)]
    Installation(installation::Command),
}

impl Command {
    /// Runs the command for the cluster that is selected.
    pub(crate) fn run(self, selection: Selection) -> anyhow::Result<ExitCode> {
        let state = selection.state_dir();
        // An audit needs no cluster, and so no state directory either.
        let target = selection.target(self.reach());
        match self {
            Command::Clusters(command) => command.run(&state, &target?)?,
            Command::Backups(command) => return command.run(&state, target),
            Command::Security(command) => command.run(&target?)?,
            Command::Nodes(command) => return command.run(&target?),
            Command::Network(command) => command.run(&target?)?,
            Command::Mesh(command) => command.run(&target?)?,
            Command::Containers(command) => command.run(&target?)?,
            Command::Installation(command) => return command.run(&target?),
        }
        Ok(ExitCode::SUCCESS)
    }

    fn reach(&self) -> Reach {
        match self {
            Command::Clusters(command) => command.reach(),
            Command::Backups(command) if command.needs_cluster() => Reach::Any,
            Command::Installation(installation::Command::Doctor(_)) => Reach::Any,
            Command::Backups(_) | Command::Installation(_) => Reach::None,
            _ => Reach::Any,
        }
    }
}

/// A parsed command line.
#[derive(Debug)]
pub(crate) enum Invocation {
    Run(Selection, Box<Command>),
    /// A help text, or the version.
    Print(String),
}

/// All commands and options. `call` says how the user calls the tool `cluster` or `audit`.
fn grammar(call: fn(&str) -> String) -> clap::Command {
    let cluster = Arg::new("cluster")
        .long("name")
        .value_name("NAME")
        .help("The cluster (default: 'default', or the value of COTERIE_CLUSTER)");
    let state = Arg::new("state").long("state").value_name("DIR").value_parser(absolute_path());
    let globals = [
        state.help(
            "The directory of the clusters (default: $XDG_STATE_HOME/coterie, or \
             ~/.local/state/coterie)",
        ),
        Arg::new("help")
            .short('h')
            .long("help")
            .action(ArgAction::HelpShort)
            .help("Print this help"),
        Arg::new("version")
            .short('V')
            .long("version")
            .action(ArgAction::Version)
            .help("Print the version"),
    ];
    let allow_hyphens = |it: Arg| {
        let is_allowed = takes_value(&it);
        it.allow_hyphen_values(is_allowed)
    };
    let grammar = Command::augment_subcommands(clap::Command::new(script::PROGRAM))
        .version(VERSION)
        .propagate_version(true)
        .no_binary_name(true)
        .args_override_self(true)
        .disable_help_flag(true)
        .disable_version_flag(true)
        .disable_help_subcommand(true)
        .arg(&cluster)
        .args(selection::options().map(|it| it.global(true)))
        .args(globals.map(|it| it.global(true)))
        .mut_args(allow_hyphens)
        .mut_subcommands(|command| {
            // `--name` cannot be global, because `run` has one of its own.
            let inherited = option(&command, "--name").is_none().then_some(&cluster);
            command.args(inherited).mut_args(allow_hyphens)
        });
    help::lay_out(grammar, call)
}

/// Whether this is an option with a value.
fn takes_value(argument: &Arg) -> bool {
    let is_flag = argument.get_num_args().is_some_and(|count| !count.takes_values());
    !argument.is_positional() && argument.get_action().takes_values() && !is_flag
}

/// The option of a command that is spelt like this, with its hyphens.
fn option<'a>(command: &'a clap::Command, word: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|it| match word.strip_prefix("--") {
        Some(long) => {
            it.get_long() == Some(long)
                || it.get_all_aliases().is_some_and(|all| all.contains(&long))
        }
        None => it.get_short().is_some_and(|short| word == format!("-{short}")),
    })
}

/// Users may put the options of a command before it, but clap only takes them behind it. `--name` stays
/// where it is, because its position matters to `run`.
fn reorder(grammar: &clap::Command, mut words: &[OsString]) -> Vec<OsString> {
    let mut front = Vec::new();
    let mut moved = Vec::new();
    while let Some((word, rest)) = words.split_first() {
        let text = word.to_string_lossy();
        if text == "help" {
            moved.push("--help".into());
            words = rest;
        } else if text.starts_with('-') {
            let mut commands = grammar.get_subcommands().chain([grammar]);
            let has_value = commands.find_map(|it| option(it, &text)).is_some_and(takes_value);
            let (taken, rest) = words.split_at(words.len().min(1 + usize::from(has_value)));
            let stays = text.split('=').next() == Some("--name") && !rest.is_empty();
            if stays { &mut front } else { &mut moved }.extend_from_slice(taken);
            words = rest;
        } else {
            return [&front, &words[..1], &moved, rest].concat();
        }
    }
    [front, moved].concat()
}

/// Parses the words that follow the name of the program.
pub(crate) fn parse(words: &[OsString]) -> Result<Invocation, UsageError> {
    let mut grammar = grammar(script::call);
    let parsed = grammar.try_get_matches_from_mut(reorder(&grammar, words)).and_then(|matches| {
        if matches.subcommand().is_none() {
            return Ok(Invocation::Print(grammar.render_help().to_string()));
        }
        Ok(Invocation::Run(Selection::of(&matches), FromArgMatches::from_arg_matches(&matches)?))
    });
    parsed.or_else(|error| match error.kind() {
        ErrorKind::DisplayHelp => Ok(Invocation::Print(error.to_string())),
        ErrorKind::DisplayVersion => {
            let image = image::embedded_id().map(|id| format!(" (image {id})"));
            Ok(Invocation::Print(format!(
                "{} {VERSION}{}\n",
                script::PROGRAM,
                image.unwrap_or_default()
            )))
        }
        _ => Err(UsageError(explain(&grammar, &error))),
    })
}

/// Clap's message, without the frame that every [`UsageError`] gets. For an option of other commands, it
/// names those instead.
fn explain(grammar: &clap::Command, error: &clap::Error) -> String {
    let word = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let owners = grammar.get_subcommands().filter(|it| option(it, &word).is_some());
    let owners: Vec<_> = owners.map(clap::Command::get_name).collect();
    if error.kind() == ErrorKind::UnknownArgument && !owners.is_empty() {
        return format!("{word} is an option of '{}'", owners.join("', '"));
    }
    let text = error.to_string().replace("unrecognized subcommand", "unknown command");
    let text = text.split("\nFor more information").next().unwrap_or_default();
    text.trim_start_matches("error: ").trim_end().into()
}
