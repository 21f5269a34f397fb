//! `user`. Passwords and keys are made here, and nodes only get their hashes.

mod credentials;

use std::path::PathBuf;

use anyhow::ensure;
use api::Answer;
use hostkit::arguments::absolute_path;
use hostkit::file;
use hostkit::program::UsageError;
use operations::Target;
use serde_json::json;

use super::{Outcome, Session, subject, table};
use credentials::UserFiles;

#[derive(Debug, clap::Args)]
pub(crate) struct Request {
    /// list (default); add; set, to replace its rights; renew, to replace its password and certificate; or
    /// remove
    action: Option<Action>,
    /// The user
    #[arg(value_name = "NAME", value_parser = parse_user)]
    subject: Option<String>,
    #[command(flatten)]
    rights: Rights,
    /// The new folder for its files (default: coterie-NAME)
    #[arg(long, value_name = "DIR", value_parser = absolute_path())]
    output: Option<PathBuf>,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

#[derive(Debug, Default, PartialEq, clap::Args)]
struct Rights {
    /// It may only use this Redis database; except with 0, it may flush that, and has no keys in HTTP or etcd
    #[arg(long, value_name = "NUMBER")]
    #[arg(value_parser = clap::value_parser!(u8).range(..i64::from(acl::DATABASES)))]
    database: Option<u8>,
    /// It may read and write these keys and channels, such as 'shop:*'; may be repeated, like all that follow
    #[arg(long, value_name = "PATTERN", value_parser = parse_pattern)]
    keys: Vec<String>,
    /// It may read these keys
    #[arg(long, value_name = "PATTERN", value_parser = parse_pattern)]
    read_keys: Vec<String>,
    /// It may use this area, such as containers or ledger-read
    #[arg(long, value_name = "AREA", value_delimiter = ',', value_parser = parse_area)]
    allow: Vec<String>,
    /// It may give these secrets to containers
    #[arg(long, value_name = "PATTERN", value_parser = parse_pattern)]
    secrets: Vec<String>,
    /// A further rule, as in ACL SETUSER, such as -del
    #[arg(long, value_name = "RULE", value_parser = parse_rule)]
    rule: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Action {
    List,
    Add,
    Set,
    Renew,
    Remove,
}

/// Checks the name of a user, which becomes part of a path, and of a URL.
fn parse_user(text: &str) -> Result<String, &'static str> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
    let is_name =
        text.starts_with(|it: char| it.is_ascii_alphanumeric()) && text.chars().all(is_plain);
    is_name
        .then(|| text.into())
        .ok_or("expected letters and digits, and '-', '_' or '.' after the first")
}

fn parse_pattern(text: &str) -> Result<String, acl::RuleError> {
    acl::Pattern::parse(text).map(|_| text.into()).ok_or(acl::RuleError::Pattern)
}

fn parse_area(text: &str) -> Result<String, String> {
    let areas =
        Vec::from_iter(acl::Categories::known().iter().copied().skip_while(|it| *it != "metrics"));
    areas
        .contains(&text)
        .then(|| text.into())
        .ok_or_else(|| format!("expected one of {}", areas.join(", ")))
}

fn parse_rule(text: &str) -> Result<String, &'static str> {
    let is_word = !text.is_empty() && !text.contains(char::is_whitespace);
    is_word.then(|| text.into()).ok_or("expected one rule; repeat the option for more")
}

impl Rights {
    fn to_rules(&self) -> String {
        let mut rules = vec!["resetkeys resetchannels resetsecrets -@all".to_owned()];
        let patterns = || self.keys.iter().chain(&self.read_keys);
        if patterns().next().is_some() {
            // Notifications and listings only name keys that the user may read.
            rules.push("+@all -@dangerous +keys +info &__key*".into());
        }
        rules.extend(self.keys.iter().map(|it| format!("~{it} &{it}")));
        rules.extend(self.read_keys.iter().map(|it| format!("%R~{it}")));
        rules.extend(self.database.map(|it| format!("db={it}")));
        // Caches clear themselves so. Database 0 also has the keys of HTTP and etcd.
        rules.extend(self.database.filter(|it| *it > 0).map(|_| "+flushdb".into()));
        rules.extend(self.secrets.iter().map(|it| format!("secret={it}")));
        // Every command of this program begins by looking for the leader.
        rules.extend(self.allow.iter().any(|it| it != "metrics").then(|| "+@members-read".into()));
        // A backup has the ledger too.
        rules.extend(self.allow.iter().any(|it| it == "backup").then(|| "+@ledger-read".into()));
        rules.extend(self.allow.iter().map(|it| format!("+@{it}")));
        [rules, self.rule.clone()].concat().join(" ")
    }
}

/// The database to which these rules confine a user.
fn database_in(rules: &str) -> Option<u8> {
    rules.split(' ').filter_map(|it| it.strip_prefix("db=")?.parse().ok()).next_back()
}

fn body(rules: &str) -> Vec<u8> {
    json!({ "rules": rules }).to_string().into()
}

impl Request {
    pub(super) fn run(&self, target: &Target) -> anyhow::Result<()> {
        let action = self.action.unwrap_or(Action::List);
        let name = subject(self.subject.as_deref(), action == Action::List)?;
        self.check(action)?;
        ensure!(
            name != acl::ADMIN || !matches!(action, Action::Set | Action::Remove),
            "these commands act as the user '{name}', and could not undo that; ACL SETUSER does it anyway"
        );
        let output = file::absolute(
            &self.output.clone().unwrap_or_else(|| format!("coterie-{name}").into()),
        )?;
        let session = Session::connect(target)?;
        let path = format!("/v1/users/{name}");
        let before = matches!(action, Action::Set | Action::Renew)
            .then(|| session.get(&path))
            .transpose()?;
        let confined_to = before.and_then(|it| database_in(it["rules"].as_str()?));
        let outcome = match action {
            Action::List => {
                let users = session.get("/v1/users")?;
                let text =
                    table(&users, &["name", "is_enabled", "passwords", "certificates", "rules"]);
                Outcome::new(users, text)
            }
            Action::Add => {
                self.enrol(&session, name, output, database_in(&self.rights.to_rules()))?
            }
            Action::Renew => self.enrol(&session, name, output, confined_to)?,
            Action::Set => {
                // Older nodes do not know the rule `alldbs`, and have no user that needs it.
                let release = if confined_to.is_some() { "alldbs " } else { "" };
                let rules = format!("{release}{}", self.rights.to_rules());
                Outcome::new(
                    session.change("POST", &path, &body(&rules))?,
                    format!("changed the rights of user '{name}'"),
                )
            }
            Action::Remove => Outcome::new(
                session.change("DELETE", &path, &[])?,
                format!("removed user '{name}'"),
            ),
        };
        outcome.print(self.is_json)
    }

    fn check(&self, action: Action) -> anyhow::Result<()> {
        let problem =
            match (matches!(action, Action::Add | Action::Set), self.rights != Rights::default()) {
                (true, true)
                    if self.rights
                        == Rights { database: self.rights.database, ..Rights::default() } =>
                {
                    "say which keys of the database the user may use, such as --keys '*'"
                }
                (true, false) => {
                    "say what the user may do, with --keys, --read-keys, --allow or --rule"
                }
                (false, true) => "only 'add' and 'set' take rights",
                _ if self.output.is_some() && !matches!(action, Action::Add | Action::Renew) => {
                    "only 'add' and 'renew' write files"
                }
                _ => "",
            };
        ensure!(problem.is_empty(), UsageError(problem.into()));
        Ok(())
    }

    /// The files come first, and stay unless the cluster has refused, so that no user is ever without them.
    fn enrol(
        &self,
        session: &Session,
        name: &str,
        output: PathBuf,
        database: Option<u8>,
    ) -> anyhow::Result<Outcome> {
        let credentials = UserFiles::write(session, name, output, database.unwrap_or(0))?;
        let path = format!("/v1/users/{name}");
        let (answer, verb) = match self.action {
            Some(Action::Add) => {
                let rules = format!("on {} {}", credentials.rules, self.rights.to_rules());
                (session.send("PUT", &path, &[("if-none-match", "*")], &body(&rules))?, "created")
            }
            _ => {
                // The user admin keeps the cluster's token.
                let rules = format!(
                    "resetpass {}{}",
                    credentials.rules,
                    if name == acl::ADMIN { " token" } else { "" }
                );
                (session.send("POST", &path, &[], &body(&rules))?, "renewed")
            }
        };
        if !matches!(answer, Answer::Document(_)) {
            credentials.delete();
        }
        let mut report = api::document(answer)?;
        report["name"] = name.into();
        report["folder"] = credentials.folder.to_string_lossy().into();
        let user = session.get(&path)?;
        let advice = credentials.advice(user["rules"].as_str().unwrap_or_default());
        let mut text = format!("{verb} user '{name}'\n\n{advice}");
        if session.get("/v1/security")?["is_locked"] == false {
            text += &format!(
                "\nClients without a user still have full access; '{}' changes that.",
                session.command("secure")
            );
        }
        Ok(Outcome::new(report, text))
    }
}
