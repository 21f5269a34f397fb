//! `ACL`, as in Redis 7.0.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use acl::{Area, Categories, Credential, Permission, Rule, User};
use base::Instant;
use bytes::Bytes;
use crypto::Random;
use kvproto::Reply;
use kvproto::command::{Command, TABLE, find};
use service::query::number;
use service::{Response, ServiceError, forbidden, invalid};

use crate::Security;
use crate::changes::text;
use crate::operation::{AclQuery, Operation, Request, Update};
use crate::refusals::{Series, permission_of, reason_of};

/// The permission of a subcommand that reveals nothing about other users.
const fn open(name: &'static str) -> Permission {
    Permission { name, categories: Categories::of(&["slow"]), is_change: false }
}

/// The permission of a subcommand for administrators.
const fn guarded(permission: Permission, name: &'static str) -> Permission {
    Permission {
        name,
        categories: permission.categories.and(Categories::of(&["admin"])),
        ..permission
    }
}

const READ: Permission = Area::Security.read();
const CHANGE: Permission = Area::Security.change();

/// The names of all subcommands' permissions begin with this.
const PREFIX: &str = "acl|";

/// The size of a password of `ACL GENPASS`, in bits.
const PASSWORD_BITS_DEFAULT: u64 = 256;
const PASSWORD_BITS_MAX: u64 = 4_096;
const BITS_PER_DIGIT: u64 = 4;
/// The hexadecimal digits that one call of [`Random::bytes`] gives.
const DIGITS_PER_DRAW: usize = 64;
/// The number of entries that `ACL LOG` shows by default.
const LOG_ENTRIES_DEFAULT: u64 = 10;

/// A subcommand of `ACL`.
struct Subcommand {
    operation: Operation,
    permission: Permission,
    /// How many arguments may follow its name.
    arguments: RangeInclusive<usize>,
}

impl Subcommand {
    const fn new(
        operation: Operation,
        permission: Permission,
        arguments: RangeInclusive<usize>,
    ) -> Subcommand {
        Subcommand { operation, permission, arguments }
    }

    fn name(&self) -> &'static str {
        &self.permission.name[PREFIX.len()..]
    }
}

#[rustfmt::skip]
static SUBCOMMANDS: [Subcommand; 12] = {
    use Operation::Acl;
    const MANY: usize = usize::MAX;
    [
        Subcommand::new(Acl(AclQuery::Cat), open("acl|cat"), 0..=1),
        Subcommand::new(Operation::Update(Update::AclDeleteUsers), guarded(CHANGE, "acl|deluser"), 1..=MANY),
        Subcommand::new(Acl(AclQuery::DryRun), guarded(READ, "acl|dryrun"), 2..=MANY),
        Subcommand::new(Acl(AclQuery::GenPass), open("acl|genpass"), 0..=1),
        Subcommand::new(Acl(AclQuery::GetUser), guarded(CHANGE, "acl|getuser"), 1..=1),
        Subcommand::new(Acl(AclQuery::Help), open("acl|help"), 0..=0),
        Subcommand::new(Acl(AclQuery::List), guarded(CHANGE, "acl|list"), 0..=0),
        Subcommand::new(Acl(AclQuery::Log), guarded(CHANGE, "acl|log"), 0..=1),
        Subcommand::new(Acl(AclQuery::Save), guarded(CHANGE, "acl|save"), 0..=0),
        Subcommand::new(Operation::Update(Update::AclSetUser), guarded(CHANGE, "acl|setuser"), 1..=MANY),
        Subcommand::new(Acl(AclQuery::Users), guarded(READ, "acl|users"), 0..=0),
        Subcommand::new(Acl(AclQuery::WhoAmI), open("acl|whoami"), 0..=0),
    ]
};

/// The request for the subcommand of an `ACL` command, if the user may make it.
pub(crate) fn translate(mut request: service::Request) -> Result<Request, ServiceError> {
    let word = request.arguments.remove(0);
    let found = SUBCOMMANDS.iter().find(|it| word.eq_ignore_ascii_case(it.name().as_bytes()));
    let Subcommand { operation, permission, arguments } =
        found.ok_or(invalid("unknown subcommand. Try ACL HELP."))?;
    let name = permission.name;
    if !arguments.contains(&request.arguments.len()) {
        return Err(invalid(format_args!("wrong number of arguments for '{name}' command")));
    }
    let text = format!("this user has no permissions to run the '{name}' command");
    request.caller.check(permission).map_err(|_| forbidden(text))?;
    Ok(request.with_operation(*operation))
}

impl Security {
    /// Answers a subcommand of `ACL` that proposes nothing.
    pub(crate) fn answer_redis(
        &mut self,
        query: AclQuery,
        request: &Request,
        now: Instant,
    ) -> Result<Response, ServiceError> {
        let policy = &self.state.policy;
        let first = request.arguments.first().cloned().unwrap_or_default();
        let each = |show: fn(&User) -> String| {
            Reply::Array(policy.users().iter().map(|it| show(it).into()).collect())
        };
        Ok(Response::Redis(match query {
            AclQuery::WhoAmI => request.caller.name().to_string().into(),
            AclQuery::Users => each(|user| user.name.clone()),
            AclQuery::List => {
                each(|user| format!("user {} {}", user.name, join(&user.rules(), |_| true)))
            }
            AclQuery::GetUser => {
                policy.named(&text(&first)).map_or(Reply::Nil, |user| describe(user))
            }
            AclQuery::Cat => categories(&first)?,
            AclQuery::DryRun => {
                let user = policy.named(&text(&first)).ok_or(invalid("no such user"))?;
                dry_run(user, &request.arguments[1..])?
            }
            AclQuery::GenPass => generate_password(&first, &mut self.random)?.into(),
            AclQuery::Log if first.eq_ignore_ascii_case(b"reset") => {
                self.refusals.latest.clear();
                Reply::Ok
            }
            AclQuery::Log => {
                let count = number("the count", &first, 0..=u32::MAX.into())?
                    .unwrap_or(LOG_ENTRIES_DEFAULT) as usize;
                Reply::Array(
                    self.refusals.latest.iter().take(count).map(|it| log_entry(it, now)).collect(),
                )
            }
            // Each change is durable when it returns.
            AclQuery::Save => Reply::Ok,
            AclQuery::Help => {
                Reply::Array(SUBCOMMANDS.iter().map(|it| it.name().to_uppercase().into()).collect())
            }
        }))
    }
}

/// A random password in hexadecimal digits. `bits` is its size, or empty for the default.
fn generate_password(bits: &[u8], random: &mut Random) -> Result<String, ServiceError> {
    let bits = number("the number of bits", bits, 1..=PASSWORD_BITS_MAX)?;
    let digits = bits.unwrap_or(PASSWORD_BITS_DEFAULT).div_ceil(BITS_PER_DIGIT) as usize;
    let draws = digits.div_ceil(DIGITS_PER_DRAW);
    let mut password: String = (0..draws).map(|_| hex::encode(random.bytes())).collect();
    password.truncate(digits);
    Ok(password)
}

/// The wanted rules, separated by spaces.
fn join(rules: &[Rule], is_wanted: fn(&Rule) -> bool) -> String {
    Vec::from_iter(rules.iter().filter(|it| is_wanted(it)).map(Rule::to_string)).join(" ")
}

fn map(pairs: Vec<(&'static str, Reply)>) -> Reply {
    Reply::Map(pairs.into_iter().flat_map(|(name, value)| [Reply::text(name), value]).collect())
}

/// The reply to `ACL GETUSER`.
fn describe(user: &User) -> Reply {
    let rules = user.rules();
    let mut flags = Vec::new();
    let mut passwords = Vec::new();
    for rule in &rules {
        match rule {
            Rule::Add(Credential::Password(hash)) => passwords.push(hash.to_string().into()),
            Rule::Enable(_) | Rule::Add(_) | Rule::Secrets(_) | Rule::Database(_) => {
                flags.push(rule.to_string().into())
            }
            _ => {}
        }
    }
    map(Vec::from([
        ("flags", Reply::Set(flags)),
        ("passwords", Reply::Array(passwords)),
        ("commands", join(&rules, |it| matches!(it, Rule::Commands { .. })).into()),
        ("keys", join(&rules, |it| matches!(it, Rule::Keys { .. })).into()),
        ("channels", join(&rules, |it| matches!(it, Rule::Channels(_))).into()),
        ("selectors", Reply::Array(Vec::new())),
    ]))
}

/// All categories, or the commands of the store in one.
fn categories(name: &Bytes) -> Result<Reply, ServiceError> {
    if name.is_empty() {
        return Ok(Reply::Array(Categories::known().iter().copied().map(Reply::text).collect()));
    }
    let category = Categories::named(&text(name)).ok_or(invalid("Unknown category"))?;
    let commands = TABLE.iter().filter(|spec| spec.permission.categories.intersects(category));
    Ok(Reply::Array(commands.map(|spec| Reply::text(spec.name)).collect()))
}

/// The reply to `ACL DRYRUN`: whether the user may execute the command with these words.
fn dry_run(user: &User, words: &[Bytes]) -> Result<Reply, ServiceError> {
    let spec = find(&words[0], &[]).ok_or(invalid("no such command of the store"))?;
    let command = match Command::parse(words) {
        Ok(command) => command,
        Err(error) => return Ok(error.reply()),
    };
    let permission = command.permission(spec);
    let verdict = match user.rights.allow(&permission) {
        true => command.check(&user.rights, false),
        false => Err(acl::Denied::Permission(permission.name)),
    };
    Ok(verdict.map_or_else(|denied| denied.to_string().into(), |()| Reply::Ok))
}

/// An entry in the reply to `ACL LOG`.
fn log_entry(Series { refusal, count, last_at }: &Series, now: Instant) -> Reply {
    let age_ms = now.since(*last_at).as_millis();
    let address = refusal.address.map_or("internal".into(), |it| it.to_string());
    map(Vec::from([
        ("count", Reply::Integer(count.cast_signed())),
        ("reason", Reply::text(reason_of(refusal))),
        ("context", Reply::text("toplevel")),
        ("object", Reply::text(permission_of(refusal))),
        ("username", refusal.user.clone().into()),
        ("age-seconds", format!("{}.{:03}", age_ms / 1_000, age_ms % 1_000).into()),
        ("client-info", format!("addr={address}").into()),
    ]))
}
