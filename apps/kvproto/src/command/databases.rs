//! What commands have to do with databases.

use acl::DATABASES;
use bytes::Bytes;

use super::{Command, CommandError, Local, Read, Transfer, Write, parse};

/// The number of a database.
pub(super) fn number(word: &Bytes) -> Result<u8, CommandError> {
    let number = u8::try_from(parse::integer(word)?).ok();
    number.filter(|number| *number < DATABASES).ok_or(CommandError::DbIndex)
}

/// `MOVE key database`.
pub(super) fn move_key(key: &Bytes, database: &Bytes) -> Result<Write, CommandError> {
    let from = parse::key(key)?;
    let mode = Transfer::RenameNx;
    Ok(Write::TransferTo { to: from.clone(), from, mode, database: number(database)? })
}

impl Command {
    /// The command as it is for a cluster that has only database 0.
    ///
    /// # Errors
    /// If it names another database.
    pub fn before_databases(self) -> Result<Command, CommandError> {
        match self {
            Command::Write(Write::FlushAll) => Ok(Write::Flush.into()),
            Command::Write(Write::TransferTo { from, to, mode, database: 0 }) => match from == to {
                true => Err(CommandError::SameObject),
                false => Ok(Write::Transfer { from, to, mode }.into()),
            },
            Command::Write(Write::TransferTo { .. }) | Command::Local(Local::Select(1..)) => {
                Err(CommandError::DbIndex)
            }
            command => Ok(command),
        }
    }

    /// Whether the command itself reads or changes the selected database. A script may call one that does.
    pub fn uses_database(&self) -> bool {
        match self {
            Command::Write(write) => !matches!(
                write,
                Write::Notify(_) | Write::Eval(_) | Write::LoadScript(_) | Write::FlushScripts
            ),
            Command::Read(read) => {
                !matches!(read, Read::Time | Read::HasScripts(_) | Read::Subscribe(_))
            }
            Command::Local(_) | Command::Service(_) => false,
        }
    }
}
