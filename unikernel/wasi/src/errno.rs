//! The error numbers of WASI that this implementation returns.

/// Named as in C, without the `E`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Errno {
    Acces = 2,
    Again = 6,
    Badf = 8,
    Busy = 10,
    ConnRefused = 14,
    ConnReset = 15,
    Dom = 18,
    Exist = 20,
    Fault = 21,
    Fbig = 22,
    Inval = 28,
    Io = 29,
    IsDir = 31,
    Loop = 32,
    Mfile = 33,
    NameTooLong = 37,
    NetDown = 38,
    NoBufs = 42,
    NoEnt = 44,
    NoMem = 48,
    NoSpc = 51,
    NoSys = 52,
    NotConn = 53,
    NotDir = 54,
    NotEmpty = 55,
    NotSock = 57,
    NotSup = 58,
    Perm = 63,
    Pipe = 64,
    Spipe = 70,
    Xdev = 75,
    NotCapable = 76,
}

/// Fails with `errno` unless the condition holds.
pub(crate) fn require(condition: bool, errno: Errno) -> Result<(), Errno> {
    if condition { Ok(()) } else { Err(errno) }
}
