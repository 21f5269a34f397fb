//! Completion for shells. Their scripts only pass the command line to a hidden command, which prints a line
//! for each candidate: the word, a tab and a description, or `:files` or `:directories`.
//!
//! The candidates come from clap's engine. Its own scripts are not used: that for bash neither completes
//! `--net=s` nor quotes the names of files, and that for zsh cannot be autoloaded.

use std::ffi::{OsStr, OsString};
use std::process::ExitCode;

use clap::Arg;
use clap_complete::engine::{self, ArgValueCompleter, CompletionCandidate};
use launcher::creation::config;
use launcher::state;

use super::{Selection, grammar, reorder};

/// The hidden command. Its arguments are the words up to the cursor; the last one may be empty.
pub(crate) const COMMAND: &str = "complete-words";

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Shell {
    Bash,
    Zsh,
    Fish,
}

impl Shell {
    pub(crate) fn script(self) -> &'static str {
        match self {
            Shell::Bash => include_str!("completion.bash"),
            Shell::Zsh => include_str!("completion.zsh"),
            Shell::Fish => include_str!("completion.fish"),
        }
    }
}

/// The candidates that depend on the state of the host.
#[derive(Default)]
struct Existing {
    clusters: Vec<String>,
    /// The nodes of the selected cluster.
    nodes: Vec<String>,
}

impl Existing {
    fn find(selection: Selection) -> Existing {
        let state = selection.state_dir();
        let description = selection.local_folder().and_then(|it| state::load(&it)).ok().flatten();
        Existing {
            clusters: state::all(&state).iter().flatten().map(|it| it.name().into()).collect(),
            nodes: description.iter().flat_map(|it| &it.nodes).map(u16::to_string).collect(),
        }
    }

    /// Gives an argument the candidates that its placeholder stands for.
    fn offer(&self, argument: Arg) -> Arg {
        let placeholder = argument.get_value_names().map_or("", |names| names[0].as_str());
        let mut words = match placeholder {
            "FILE" | "PROGRAM" | "DISK-IMAGE" | "SOCKET" => vec![":files".into()],
            "DIR" => vec![":directories".into()],
            "SAMPLING" | "URL" => vec!["off".into()],
            _ if placeholder.starts_with("NODE") => self.nodes.clone(),
            _ if argument.get_id() == "cluster" => self.clusters.clone(),
            _ => return argument,
        };
        if argument.get_id() == "config" {
            words.extend(config::BUILT_IN.map(|(name, _)| name.into()));
        }
        argument.add(ArgValueCompleter::new(move |_: &OsStr| {
            words.iter().map(CompletionCandidate::new).collect()
        }))
    }
}

/// Runs the hidden command.
pub(crate) fn run(words: &[OsString]) -> anyhow::Result<ExitCode> {
    crate::print(&complete(words, Existing::find).concat())
}

/// The lines for the last of these words.
fn complete(words: &[OsString], find: fn(Selection) -> Existing) -> Vec<String> {
    let Some((current, before)) = words.split_last() else { return Vec::new() };
    // Bash makes three words of `--name=a`.
    let before: Vec<_> = before.iter().filter(|word| *word != "=").cloned().collect();
    let grammar = grammar(str::to_owned);
    let mut words = reorder(&grammar, &before);
    let lenient = grammar.clone().ignore_errors(true).allow_external_subcommands(true);
    let Ok(typed) = lenient.try_get_matches_from(&words) else { return Vec::new() };
    if typed.subcommand_name().is_some_and(|name| grammar.find_subcommand(name).is_none()) {
        return Vec::new();
    }
    let existing = find(Selection::of(&typed));
    let offer = |command: clap::Command| command.mut_args(|it| existing.offer(it));
    let mut grammar = offer(grammar).mut_subcommands(offer);
    let index = words.len();
    words.push(current.clone());
    let found = engine::complete(&mut grammar, words, index, None).unwrap_or_default();
    let mut lines: Vec<_> = found.iter().filter_map(|it| line(it, current.to_str()?)).collect();
    lines.sort();
    lines
}

/// The line of a candidate, with the first clause of its description. Options need a typed hyphen.
fn line(candidate: &CompletionCandidate, current: &str) -> Option<String> {
    let word = candidate.get_value().to_str()?;
    if word.starts_with(':') {
        return Some(format!("{word}\n"));
    }
    let text = candidate.get_help().unwrap_or_default().to_string().replace('\n', " ");
    let end = ["; ", ". ", " ("].iter().filter_map(|end| text.find(end)).min();
    let fits = word.starts_with(current) && word.starts_with('-') == current.starts_with('-');
    fits.then(|| format!("{word}\t{}\n", &text[..end.unwrap_or(text.len())]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(line: &str) -> Vec<String> {
        complete(&line.split(' ').map(OsString::from).collect::<Vec<_>>(), |selection| Existing {
            clusters: vec!["default".into(), "other".into()],
            nodes: match selection.cluster.as_deref() {
                Some("other") => vec!["7".into()],
                _ => vec!["1".into(), "2".into()],
            },
        })
    }

    fn words(line: &str) -> Vec<String> {
        lines(line).iter().map(|line| line.split(['\t', '\n']).next().unwrap().into()).collect()
    }

    #[test]
    fn commands_options_and_values_are_completed() {
        for (line, expected) in [
            ("sta", "start status"),
            ("--name a --state b do", "doctor down"),
            (
                "down --",
                "--ca-file --context --endpoint --help --name --state --token-file --version --wipe",
            ),
            ("restore a --no", "--nodes"),
            ("run a --no", "--no-compile --no-move --no-port"),
            ("run ", ":files"),
            ("run a --without-majority ", "keep-running stop"),
            ("sc", "scale"),
            ("up --net s", "socket switch"),
            ("up --net = s", "socket switch"),
            ("up --machine ", "microvm q35"),
            ("up --config b", ":files bft both"),
            ("up --disk-dir ", ":directories"),
            ("up --nodes ", ""),
            ("up --append ", ""),
            ("up --packed ", ""),
            ("get -o ", "json toml yaml"),
            ("trace --format p", "perfetto"),
            ("completion ", "bash fish zsh"),
            ("--name o", "other"),
            ("run a --name ", ""),
            ("kill ", "1 2"),
            ("kill 1 ", ""),
            ("--name other kill ", "7"),
            ("link --name=other --delay 5 7 ", "7"),
            ("recover --from ", "1 2"),
            ("capture 1 ", ":files"),
            ("audit a --keys ", ":files"),
            ("run a -- --", ""),
            ("dance ", ""),
        ] {
            assert_eq!(words(line).join(" "), expected, "{line}");
        }
        assert_eq!(lines("dow"), ["down\tStop all machines\n"]);
        assert!(complete(&[], |_| Existing::default()).is_empty());
    }
}
