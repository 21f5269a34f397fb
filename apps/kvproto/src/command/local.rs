//! Parsers for commands that concern the connection or the node, and for their subcommands.

use alloc::vec::Vec;

use base::limits;
use bytes::Bytes;

use super::parse::{integer, lower};
use super::{Command, CommandError, Local, Notifications, PubSub, Write};
use crate::resp::{Protocol, parse_i64, parse_u64};

const CLIENT_HELP: &[&str] =
    &["CLIENT ID | INFO | LIST | KILL | GETNAME | SETNAME | SETINFO | REPLY | NO-EVICT | NO-TOUCH"];
const COMMAND_HELP: &[&str] = &["COMMAND [COUNT | LIST | INFO | DOCS | GETKEYS]"];
const CONFIG_HELP: &[&str] = &["CONFIG GET <pattern> | SET notify-keyspace-events <classes>"];
const PUBSUB_HELP: &[&str] = &["PUBSUB CHANNELS | NUMSUB | NUMPAT"];

/// The arguments of `CLIENT LIST` and `CLIENT KILL`. A client must match all of them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientFilter {
    /// The client has one of these IDs.
    pub ids: Option<Vec<u64>>,
    /// Whether the client has subscriptions.
    pub is_subscriber: Option<bool>,
    /// The client's address and port.
    pub address: Option<Bytes>,
    /// The name of the client's user.
    pub user: Option<Bytes>,
    /// Whether to spare the client that sends the command.
    pub skips_me: bool,
    /// Whether the command has its old form, `CLIENT KILL address`: it fails if there is no such client, and
    /// does not return the number of clients.
    pub is_old: bool,
}

/// The arguments of `AUTH`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Credentials {
    /// The name of the user. Without one, it is `default`, or else the only user with that password.
    pub user: Option<Bytes>,
    /// The password.
    pub password: Bytes,
}

/// Which replies a client wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Replying {
    /// All replies.
    #[default]
    On,
    /// No replies.
    Off,
    /// All but the next two: those to `CLIENT REPLY SKIP` and to the command after it.
    SkipTwo,
    /// All but the next one.
    SkipOne,
}

impl Replying {
    /// Moves past a reply. Returns whether the client wants it.
    #[inline]
    pub fn advance(&mut self) -> bool {
        *self = match self {
            Replying::On => return true,
            Replying::Off => Replying::Off,
            Replying::SkipTwo => Replying::SkipOne,
            Replying::SkipOne => Replying::On,
        };
        false
    }
}

impl Local {
    /// Whether the client may be another user afterwards.
    pub fn changes_login(&self) -> bool {
        matches!(self, Local::Auth(_) | Local::Hello { auth: Some(_), .. } | Local::Reset)
    }
}

pub(super) fn ping(args: &[Bytes]) -> Result<Local, CommandError> {
    match args {
        [] => Ok(Local::Ping(None)),
        [text] => Ok(Local::Ping(Some(text.clone()))),
        _ => Err(CommandError::Arity("ping")),
    }
}

pub(super) fn auth(args: &[Bytes]) -> Result<Credentials, CommandError> {
    match args {
        [password] => Ok(Credentials { user: None, password: password.clone() }),
        [user, password] => {
            Ok(Credentials { user: Some(user.clone()), password: password.clone() })
        }
        _ => Err(CommandError::Syntax),
    }
}

/// `HELLO [version [AUTH user password] [SETNAME name]]`.
pub(super) fn hello(args: &[Bytes]) -> Result<Local, CommandError> {
    let [version, options @ ..] = args else {
        return Ok(Local::Hello { protocol: None, name: None, auth: None });
    };
    let protocol = match parse_i64(version) {
        Some(2) => Protocol::Resp2,
        Some(3) => Protocol::Resp3,
        Some(_) => return Err(CommandError::ProtocolVersion),
        None => return Err(CommandError::ProtocolNumber),
    };
    let mut name = None;
    let mut given = None;
    let mut rest = options;
    loop {
        rest = match rest {
            [] => return Ok(Local::Hello { protocol: Some(protocol), name, auth: given }),
            [option, user, password, behind @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                given = Some(auth(&[user.clone(), password.clone()])?);
                behind
            }
            [option, wanted, behind @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                name = Some(client_name(wanted)?);
                behind
            }
            [option, ..] => return Err(CommandError::HelloOption(option.clone())),
        };
    }
}

pub(super) fn command(args: &[Bytes]) -> Result<Local, CommandError> {
    let Some((name, rest)) = args.split_first() else {
        return Ok(Local::Commands);
    };
    match &lower(name)[..] {
        b"count" => exact(rest, 0, "command|count").map(|()| Local::CommandCount),
        b"list" if rest.is_empty() => Ok(Local::CommandList),
        b"list" => Err(CommandError::Syntax),
        b"help" => Ok(Local::Help(COMMAND_HELP)),
        b"getkeys" if rest.is_empty() => Err(CommandError::Arity("command|getkeys")),
        b"getkeys" => Ok(Local::CommandKeys(rest.to_vec())),
        // A description is a hundred times as long as a name, and there are far fewer commands.
        _ if rest.len() > limits::KV_FIRST_RELEASE_WORDS_MAX => Err(CommandError::Arity("command")),
        b"info" => Ok(Local::CommandInfo(rest.to_vec())),
        b"docs" => Ok(Local::CommandDocs(rest.to_vec())),
        _ => Err(CommandError::UnknownSubcommand { command: "command", name: name.clone() }),
    }
}

pub(super) fn config(name: &Bytes, args: &[Bytes]) -> Result<Command, CommandError> {
    match &lower(name)[..] {
        b"get" if args.is_empty() => Err(CommandError::Arity("config|get")),
        b"get" => Ok(Local::ConfigGet(args.to_vec()).into()),
        b"help" => Ok(Local::Help(CONFIG_HELP).into()),
        b"set" if args.len() < 2 => Err(CommandError::Arity("config|set")),
        b"set" if args.len() % 2 == 1 => Err(CommandError::Syntax),
        b"set" if args.len() == 2 && lower(&args[0]) == Notifications::NAME.as_bytes() => {
            Ok(Write::Notify(Notifications::parse(&args[1])?).into())
        }
        b"set" | b"resetstat" | b"rewrite" => Err(CommandError::ConfigReadOnly),
        _ => Err(CommandError::UnknownSubcommand { command: "config", name: name.clone() }),
    }
}

pub(super) fn client(name: &Bytes, args: &[Bytes]) -> Result<Local, CommandError> {
    match &lower(name)[..] {
        b"id" => exact(args, 0, "client|id").map(|()| Local::ClientId),
        b"info" => exact(args, 0, "client|info").map(|()| Local::ClientInfo),
        b"help" => Ok(Local::Help(CLIENT_HELP)),
        b"list" => client_list(args),
        b"kill" => client_kill(args),
        b"getname" => exact(args, 0, "client|getname").map(|()| Local::ClientGetName),
        b"setname" => {
            exact(args, 1, "client|setname")?;
            client_name(&args[0]).map(Local::ClientSetName)
        }
        b"setinfo" => {
            exact(args, 2, "client|setinfo")?;
            let value = client_name(&args[1])?;
            match &lower(&args[0])[..] {
                b"lib-name" => Ok(Local::ClientSetLibrary(value)),
                b"lib-ver" => Ok(Local::ClientSetLibraryVersion(value)),
                _ => Err(CommandError::UnrecognizedOption(args[0].clone())),
            }
        }
        b"reply" => {
            exact(args, 1, "client|reply")?;
            match &lower(&args[0])[..] {
                b"on" => Ok(Local::ClientReply(Replying::On)),
                b"off" => Ok(Local::ClientReply(Replying::Off)),
                b"skip" => Ok(Local::ClientReply(Replying::SkipTwo)),
                _ => Err(CommandError::Syntax),
            }
        }
        b"no-evict" => exact(args, 1, "client|no-evict").and_then(|()| on_or_off(&args[0])),
        b"no-touch" => exact(args, 1, "client|no-touch").and_then(|()| on_or_off(&args[0])),
        _ => Err(CommandError::UnknownSubcommand { command: "client", name: name.clone() }),
    }
}

/// `CLIENT LIST [TYPE type | ID id [id …]]`.
fn client_list(args: &[Bytes]) -> Result<Local, CommandError> {
    let mut filter = ClientFilter::default();
    match args {
        [] => {}
        [option, ids @ ..] if option.eq_ignore_ascii_case(b"id") && !ids.is_empty() => {
            ids.iter().try_for_each(|id| filter.add_id(id))?;
        }
        [option, kind] if option.eq_ignore_ascii_case(b"type") => filter.set_type(kind)?,
        _ => return Err(CommandError::Syntax),
    }
    Ok(Local::ClientList(filter))
}

impl ClientFilter {
    fn add_id(&mut self, id: &[u8]) -> Result<(), CommandError> {
        self.ids.get_or_insert_default().push(parse_u64(id).ok_or(CommandError::ClientId)?);
        Ok(())
    }

    fn set_type(&mut self, kind: &Bytes) -> Result<(), CommandError> {
        match &lower(kind)[..] {
            b"normal" => self.is_subscriber = Some(false),
            b"pubsub" => self.is_subscriber = Some(true),
            // No client has these types, or an empty address.
            b"master" | b"replica" | b"slave" => self.address = Some(Bytes::new()),
            _ => return Err(CommandError::ClientType(kind.clone())),
        }
        Ok(())
    }
}

/// `CLIENT KILL address`, or `CLIENT KILL` with the options `ID`, `ADDR`, `TYPE`, `USER` and `SKIPME`.
fn client_kill(args: &[Bytes]) -> Result<Local, CommandError> {
    if let [address] = args {
        let address = Some(address.clone());
        return Ok(Local::ClientKill(ClientFilter {
            address,
            is_old: true,
            ..ClientFilter::default()
        }));
    }
    let (options, []) = args.as_chunks::<2>() else { return Err(CommandError::Syntax) };
    let mut kill = ClientFilter { skips_me: true, ..ClientFilter::default() };
    for [option, value] in options {
        match &lower(option)[..] {
            b"id" => kill.add_id(value)?,
            b"addr" => kill.address = kill.address.or(Some(value.clone())),
            b"user" => kill.user = Some(value.clone()),
            b"type" => kill.set_type(value)?,
            b"skipme" if value.eq_ignore_ascii_case(b"yes") => kill.skips_me = true,
            b"skipme" if value.eq_ignore_ascii_case(b"no") => kill.skips_me = false,
            _ => return Err(CommandError::Syntax),
        }
    }
    if options.is_empty() { Err(CommandError::Syntax) } else { Ok(Local::ClientKill(kill)) }
}

pub(super) fn pubsub(name: &Bytes, args: &[Bytes]) -> Result<Local, CommandError> {
    let question = match &lower(name)[..] {
        b"channels" if args.len() > 1 => return Err(CommandError::Arity("pubsub|channels")),
        b"channels" => PubSub::Channels(args.first().cloned()),
        b"help" => return Ok(Local::Help(PUBSUB_HELP)),
        b"numsub" if args.len() > limits::KV_SUBSCRIPTIONS_MAX => {
            return Err(CommandError::Arity("pubsub|numsub"));
        }
        b"numsub" => PubSub::Subscribers(args.to_vec()),
        b"numpat" => exact(args, 0, "pubsub|numpat").map(|()| PubSub::Patterns)?,
        _ => {
            return Err(CommandError::UnknownSubcommand { command: "pubsub", name: name.clone() });
        }
    };
    Ok(Local::PubSub(question))
}

fn on_or_off(word: &Bytes) -> Result<Local, CommandError> {
    if word.eq_ignore_ascii_case(b"on") || word.eq_ignore_ascii_case(b"off") {
        return Ok(Local::ClientAccepted);
    }
    Err(CommandError::Syntax)
}

/// `CLIENT LIST` prints one line per client, with fields separated by spaces. A name therefore only has
/// printable characters other than the space, and is limited in length.
fn client_name(word: &Bytes) -> Result<Bytes, CommandError> {
    if !word.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        return Err(CommandError::ClientName);
    }
    super::parse::key(word)
}

fn exact(args: &[Bytes], count: usize, command: &'static str) -> Result<(), CommandError> {
    if args.len() == count { Ok(()) } else { Err(CommandError::Arity(command)) }
}

/// `WAIT replicas timeout`.
pub(super) fn wait(args: &[Bytes]) -> Result<Local, CommandError> {
    integer(&args[0])?;
    match parse_i64(&args[1]) {
        Some(0..) => Ok(Local::Wait),
        Some(_) => Err(CommandError::Other("ERR timeout is negative")),
        None => Err(CommandError::Other("ERR timeout is not an integer or out of range")),
    }
}
