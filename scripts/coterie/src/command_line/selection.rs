//! Which cluster a command is for: one on this computer, or one that is reached through its nodes.

use std::env;
use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches};
use launcher::arguments::absolute_path;
use launcher::cluster::remote::{self, Access, contexts};
use launcher::cluster::state::Folder;
use launcher::cluster::state_dir;
use launcher::program::UsageError;
use launcher::script;

/// The commands that only work where the machines are.
const NEED_HYPERVISOR: [&str; 21] = [
    "up",
    "down",
    "add",
    "recover",
    "start",
    "stop",
    "kill",
    "pause",
    "resume",
    "shell",
    "expose",
    "unexpose",
    "exposed",
    "partition",
    "heal",
    "link",
    "net",
    "capture",
    "allow",
    "deny",
    "allowed",
];

/// The options that select a remote cluster.
pub(super) fn options() -> [Arg; 4] {
    [
        Arg::new("endpoint")
            .long("endpoint")
            .value_name("URL")
            .value_parser(remote::parse_endpoint)
            .value_delimiter(',')
            .action(ArgAction::Append)
            .help("A node of a cluster that runs elsewhere, or several (or COTERIE_ENDPOINT)"),
        Arg::new("context")
            .long("context")
            .value_name("NAME")
            .help("Such a cluster by its name (or COTERIE_CONTEXT)"),
        Arg::new("token-file")
            .long("token-file")
            .value_name("FILE")
            .value_parser(absolute_path())
            .help("The file with its token (or the token in COTERIE_TOKEN)"),
        Arg::new("ca-file")
            .long("ca-file")
            .value_name("FILE")
            .value_parser(absolute_path())
            .help("The certificate of its authority, for TLS (or COTERIE_CA)"),
    ]
}

/// The options that select a cluster, and the name of the command.
#[derive(Debug)]
pub(crate) struct Selection {
    command: String,
    pub(super) cluster: Option<String>,
    pub(super) state: Option<PathBuf>,
    endpoints: Vec<String>,
    context: Option<String>,
    token_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
}

/// Where a remote cluster is.
enum Place {
    Endpoints(Vec<String>),
    Context(String),
}

/// What a command does with a remote cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reach {
    /// Nothing: it is about no cluster, or about those on this computer.
    None,
    /// It only uses one that its options name.
    Named,
    /// It also uses that of the environment, or the context in use.
    Any,
}

impl Selection {
    pub(super) fn of(matches: &ArgMatches) -> Selection {
        let inner = matches.subcommand().and_then(|(_, it)| it.try_get_one("cluster").ok()?);
        Selection {
            command: matches.subcommand_name().unwrap_or_default().into(),
            cluster: inner.or(matches.get_one::<String>("cluster")).cloned(),
            state: matches.get_one("state").cloned(),
            endpoints: matches.get_many("endpoint").into_iter().flatten().cloned().collect(),
            context: matches.get_one("context").cloned(),
            token_file: matches.get_one("token-file").cloned(),
            ca_file: matches.get_one("ca-file").cloned(),
        }
    }

    /// The folder of the cluster. From now on, the process looks for clusters only in `--state`, and a remote
    /// cluster is that of the process.
    pub(crate) fn folder(self, reach: Reach) -> anyhow::Result<Folder> {
        if let Some(state) = &self.state {
            state_dir::choose(state.clone());
        }
        let Some(place) = self.place(reach)? else {
            return state_dir::find(&self.cluster.unwrap_or_else(script::default_cluster));
        };
        let (mut selector, name) = match &place {
            Place::Endpoints(urls) => (format!("--endpoint {}", urls.join(",")), None),
            Place::Context(name) => {
                (format!("--context {}", script::escaped(name)), Some(name.clone()))
            }
        };
        if NEED_HYPERVISOR.contains(&self.command.as_str()) {
            return Err(remote::needs_hypervisor(&self.command, &selector));
        }
        let mut access = match place {
            Place::Endpoints(endpoints) => Access { endpoints, ..Access::default() },
            Place::Context(name) => contexts::load(&name)?,
        };
        // A token in the environment may be meant for another cluster than that of a context.
        if self.token_file.is_some() || access.token.is_none() {
            access.token = contexts::given_token(self.token_file.as_deref())?;
        }
        if self.ca_file.is_some() || access.ca.is_none() && name.is_none() {
            access.ca = contexts::given_authority(self.ca_file.as_deref())?;
        }
        for (option, file) in [("token-file", self.token_file), ("ca-file", self.ca_file)] {
            selector.extend(
                file.map(|it| format!(" --{option} {}", script::escaped(&it.to_string_lossy()))),
            );
        }
        remote::connect(name.as_deref(), selector, access)
    }

    /// Options come before the environment, and that comes before the context in use.
    fn place(&self, reach: Reach) -> anyhow::Result<Option<Place>> {
        let variable =
            |name| env::var(name).ok().filter(|it| !it.is_empty() && reach == Reach::Any);
        Ok(match (&self.endpoints[..], &self.context, &self.cluster) {
            _ if reach == Reach::None => None,
            ([], None, Some(_)) => None,
            ([], Some(name), None) => Some(Place::Context(name.clone())),
            (urls @ [_, ..], None, None) => Some(Place::Endpoints(urls.to_vec())),
            ([], None, None) => match (variable("COTERIE_ENDPOINT"), variable("COTERIE_CONTEXT")) {
                (Some(urls), _) => {
                    let urls =
                        urls.split(',').map(remote::parse_endpoint).collect::<Result<_, _>>();
                    Some(Place::Endpoints(
                        urls.map_err(|rule| anyhow::anyhow!("COTERIE_ENDPOINT: {rule}"))?,
                    ))
                }
                (None, Some(name)) => Some(Place::Context(name)),
                (None, None) if reach == Reach::Named || variable("COTERIE_CLUSTER").is_some() => {
                    None
                }
                (None, None) => contexts::in_use().map(Place::Context),
            },
            _ => anyhow::bail!(UsageError(
                "give only one of --name, --endpoint and --context".into()
            )),
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::Subcommand;

    use super::*;

    #[test]
    fn the_commands_that_need_the_hypervisor_exist_and_include_those_for_the_network() {
        let grammar = super::super::grammar(|tool| tool.into());
        let names = Vec::from_iter(grammar.get_subcommands().map(clap::Command::get_name));
        assert_eq!(
            Vec::from_iter(NEED_HYPERVISOR.iter().filter(|it| !names.contains(it))),
            [&""; 0]
        );
        let for_network = names.iter().filter(|it| crate::network::Command::has_subcommand(it));
        assert_eq!(
            Vec::from_iter(for_network.filter(|it| !NEED_HYPERVISOR.contains(it))),
            [&""; 0]
        );
    }
}
