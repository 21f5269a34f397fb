//! Commands that keep their words until they are executed, also in the log.

use alloc::vec::Vec;

use base::codec::{DecodeError, Reader};
use base::limits;
use bytes::Bytes;

use super::Transfer::{Copy, CopyReplace};
use super::{
    Command, CommandError, Keys, Local, ObjectField, Read, Spec, Write, codec, find, options, parse,
};
use crate::{APPLICATIONS_VERSION, TYPES_VERSION};

/// The longest source of a script.
pub const SCRIPT_MAX_BYTES: usize = 64 * 1024;
const SCRIPT_TOO_LONG: CommandError = CommandError::Other("ERR the script is longer than 64 KiB");
/// The longest source before [`APPLICATIONS_VERSION`].
const SHORT_SCRIPT_MAX_BYTES: usize = 16 * 1024;
const SCRIPT_NOT_SHORT: CommandError = CommandError::Other("ERR the script is longer than 16 KiB");

/// The longest text of a score.
const SCORE_MAX_BYTES: usize = 24;
/// The longest result of `HINCRBY` and `HINCRBYFLOAT`.
const SUM_MAX_BYTES: usize = 38;

/// A collection becomes a tree when it gets more elements than this.
pub const PACKED_ELEMENTS_MAX: usize = 128;
/// A collection becomes a tree when its encoding gets longer than this.
pub const PACKED_MAX_BYTES: usize = 4 * 1024;

/// A command with as many words as its row asks for, which is at least two.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Call {
    /// The command's row in the table.
    pub spec: &'static Spec,
    /// The name of the command in lower case, and its arguments.
    pub words: Vec<Bytes>,
}

impl Call {
    pub(super) fn new(spec: &'static Spec, args: &[Bytes]) -> Result<Call, CommandError> {
        let mut words = Vec::with_capacity(1 + args.len());
        words.push(spec.name.into());
        for word in args {
            words.push(parse::value(word)?);
        }
        Ok(Call { spec, words })
    }

    /// The name of the command, in lower case.
    pub fn name(&self) -> &'static str {
        self.spec.name
    }

    /// The first argument, which for most commands is the key.
    pub fn key(&self) -> &Bytes {
        &self.words[1]
    }

    /// The first version of the cluster that has the command.
    pub fn needs_version(&self) -> u32 {
        if self.spec.is_recent() { APPLICATIONS_VERSION } else { TYPES_VERSION }
    }

    /// The keys and the other arguments of a script.
    pub fn inputs(&self) -> Result<(&[Bytes], &[Bytes]), CommandError> {
        let count = usize::try_from(parse::integer(&self.words[2])?);
        let count =
            count.map_err(|_| CommandError::Other("ERR Number of keys can't be negative"))?;
        let inputs = self.words[3..].split_at_checked(count);
        inputs.ok_or(CommandError::Other("ERR Number of keys can't be greater than number of args"))
    }

    /// An upper bound for the length of a collection after this command, in bytes.
    pub fn length_after(&self, before: usize) -> usize {
        let args = &self.words[2..];
        let numbers = match self.spec.name {
            _ if !self.spec.flags.contains(&"denyoom") => return before,
            "zadd" | "zincrby" => args.len() / 2 * SCORE_MAX_BYTES,
            "hincrby" | "hincrbyfloat" => SUM_MAX_BYTES,
            _ => 0,
        };
        let framed = args.iter().map(|word| word.len() + word.len().max(1).ilog10() as usize + 3);
        (before + numbers + framed.sum::<usize>()).min(limits::VALUE_MAX_BYTES)
    }

    /// An upper bound for what the item of a key stores after this command, in a cluster that has trees.
    pub fn packed_length_after(&self, before: usize) -> usize {
        if self.spec.keys != Keys::First || self.name() == "sort" {
            return before.max(PACKED_MAX_BYTES);
        }
        // A large collection of release 0.3.0 stays packed if there is no room for a tree.
        let after = self.length_after(before);
        if before > PACKED_MAX_BYTES { after } else { after.min(PACKED_MAX_BYTES) }
    }
}

pub(super) fn collection(spec: &'static Spec, args: &[Bytes]) -> Result<Command, CommandError> {
    if spec.keys == Keys::First {
        parse::key(&args[0])?;
    }
    let call = Call::new(spec, args)?;
    if spec.is_recent() && call.keys().any(|(key, _)| key.len() > limits::KEY_MAX_BYTES) {
        return Err(CommandError::KeyTooLong);
    }
    Ok(if spec.is_write() { Write::Collection(call).into() } else { Read::Collection(call).into() })
}

fn source(word: &Bytes) -> Result<Bytes, CommandError> {
    let fits = word.len() <= SCRIPT_MAX_BYTES;
    fits.then(|| word.clone()).ok_or(SCRIPT_TOO_LONG)
}

/// `EVAL script count [key …] [argument …]`.
pub(super) fn eval(spec: &'static Spec, args: &[Bytes]) -> Result<Command, CommandError> {
    source(&args[0])?;
    let call = Call::new(spec, args)?;
    call.inputs()?;
    Ok(Write::Eval(call).into())
}

/// `SCRIPT subcommand [argument …]`.
pub(super) fn script(spec: &'static Spec, args: &[Bytes]) -> Result<Command, CommandError> {
    match (&parse::lower(&args[0])[..], &args[1..]) {
        (b"load", [text]) => Ok(Write::LoadScript(source(text)?).into()),
        (b"load", _) => Err(CommandError::Arity("script|load")),
        (b"exists", names) if (1..=limits::KV_FIRST_RELEASE_WORDS_MAX).contains(&names.len()) => {
            Ok(Read::HasScripts(names.to_vec()).into())
        }
        (b"exists", _) => Err(CommandError::Arity("script|exists")),
        (b"flush", mode) if options::flush(mode).is_ok() => Ok(Write::FlushScripts.into()),
        (b"flush", _) => {
            Err(CommandError::Other("ERR SCRIPT FLUSH only support SYNC|ASYNC option"))
        }
        // A node takes no command while it runs a script.
        (b"kill", []) => Err(CommandError::Other("NOTBUSY No scripts in execution right now.")),
        (b"kill", _) => Err(CommandError::Arity("script|kill")),
        (b"help", _) => Ok(Local::Help(&["SCRIPT LOAD | EXISTS | FLUSH | KILL"]).into()),
        _ => Err(CommandError::UnknownSubcommand { command: spec.name, name: args[0].clone() }),
    }
}

#[inline(never)]
pub(super) fn decode(reader: &mut Reader<'_>, source: &Bytes) -> Result<Write, DecodeError> {
    match Command::parse(&codec::several(reader, source, codec::value)?) {
        Ok(Command::Write(write @ (Write::Collection(_) | Write::Eval(_)))) => Ok(write),
        _ => Err(DecodeError),
    }
}

/// The version that a cluster needs to accept this script.
pub(super) fn version_for(source: &[u8]) -> u32 {
    if source.len() > SHORT_SCRIPT_MAX_BYTES { APPLICATIONS_VERSION } else { TYPES_VERSION }
}

/// The word that counts as the source of a script, if the command has one.
fn source_in(words: &[Bytes]) -> Option<&Bytes> {
    let spec = find(words.first()?, &[]).filter(|spec| spec.accepts(words.len()))?;
    match words {
        [_, source, ..] if spec.name.starts_with("eval") => Some(source),
        [_, action, source] if spec.name == "script" && action.eq_ignore_ascii_case(b"load") => {
            Some(source)
        }
        _ => None,
    }
}

/// Refuses a long script as the parser did before [`APPLICATIONS_VERSION`]. A malformed command of a
/// transaction or of a script does not stop its entry, so the error is part of the log's meaning.
///
/// # Errors
/// If the command has a script of more than 16 KiB.
pub fn refuse_long_script(words: &[Bytes]) -> Result<(), CommandError> {
    let is_long = source_in(words).is_some_and(|source| source.len() > SHORT_SCRIPT_MAX_BYTES);
    if is_long { Err(SCRIPT_NOT_SHORT) } else { Ok(()) }
}

impl Command {
    /// The version that the cluster must have agreed on before a transaction may have this command. Every
    /// member parses it, and executes it as its version does.
    pub fn needs_version(&self) -> u32 {
        match self {
            Command::Write(
                Write::FlushAll | Write::TransferTo { database: 0, mode: Copy | CopyReplace, .. },
            ) => 0,
            Command::Write(write) => write.needs_version(),
            Command::Read(Read::Collection(call)) => call.needs_version(),
            Command::Read(Read::HasScripts(_) | Read::Object(ObjectField::Memory, _)) => {
                TYPES_VERSION
            }
            Command::Local(Local::Select(1..)) => APPLICATIONS_VERSION,
            Command::Read(_) | Command::Local(_) | Command::Service(_) => 0,
        }
    }
}
