//! The optional first line of a script, such as `#!lua flags=no-writes`.

use sessions::Reply;

use crate::error;

pub(crate) struct Script<'a> {
    /// Starts with the line break of the header, so that lines keep their numbers.
    pub body: &'a [u8],
    pub is_read_only: bool,
}

pub(crate) fn parse(source: &[u8]) -> Result<Script<'_>, Reply> {
    if !source.starts_with(b"#!") {
        return Ok(Script { body: source, is_read_only: false });
    }
    let end = source.iter().position(|&byte| byte == b'\n');
    let (line, body) = source.split_at(end.ok_or(Reply::error("ERR Invalid script shebang"))?);
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    if let Some(engine) = words.next().filter(|engine| engine != b"#!lua") {
        return Err(error(&[b"ERR Unexpected engine in script shebang: ", engine]));
    }
    let mut is_read_only = false;
    for word in words {
        let Some(flags) = word.strip_prefix(b"flags=") else {
            return Err(error(&[b"ERR Unknown lua shebang option: ", word]));
        };
        for flag in flags.split(|&byte| byte == b',') {
            match flag {
                b"no-writes" => is_read_only = true,
                b"" | b"allow-oom" | b"allow-stale" | b"no-cluster" | b"allow-cross-slot-keys" => {}
                _ => return Err(error(&[b"ERR Unexpected flag in script shebang: ", flag])),
            }
        }
    }
    Ok(Script { body, is_read_only })
}
