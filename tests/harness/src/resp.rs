//! Clients of a node's Redis port.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use redis::{Client, Connection};

/// Opens a connection on which everything has this timeout.
pub fn connect(port: u16, timeout: Duration) -> Result<Connection> {
    let connection = Client::open(("127.0.0.1", port))?.get_connection_with_timeout(timeout)?;
    connection.set_read_timeout(Some(timeout))?;
    connection.set_write_timeout(Some(timeout))?;
    Ok(connection)
}

/// Writes a value.
pub fn set(connection: &mut Connection, key: &str, value: &str) -> Result<()> {
    let answer: String = redis::cmd("SET").arg(key).arg(value).query(connection)?;
    ensure!(answer == "OK", "SET {key} was answered '{answer}'");
    Ok(())
}

/// Reads a value.
pub fn get(connection: &mut Connection, key: &str) -> Result<Option<String>> {
    Ok(redis::cmd("GET").arg(key).query(connection)?)
}

/// The code of a node's error, such as `CLUSTERDOWN`.
pub fn code(error: &redis::RedisError) -> String {
    error.code().unwrap_or("no answer of a node").to_string()
}

/// Appends an entry to the ledger, and returns its position.
pub fn append(connection: &mut Connection, entry: &str) -> Result<u64> {
    let answer = redis::cmd("LEDGER.APPEND").arg(entry).query(connection);
    let (position, _, _): (u64, String, u64) = answer.context("cannot append an entry")?;
    Ok(position)
}

/// The capacity of the store in bytes.
pub fn capacity(connection: &mut Connection) -> Result<usize> {
    let info: String = redis::cmd("INFO").arg("memory").query(connection)?;
    let bytes = info.lines().find_map(|line| line.strip_prefix("maxmemory:"));
    Ok(bytes.context("no maxmemory in the answer to INFO")?.trim().parse()?)
}
