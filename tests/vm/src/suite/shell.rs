//! The shell on the serial port, interactive and scripted.

use anyhow::{Context, Result, ensure};
use harness::session::Session;
use harness::{Cluster, TIMEOUT, wait};
use serde_json::Value;

use super::{World, other_nodes};

const LEFT: &[u8] = b"\x1b[D";
const UP: &[u8] = b"\x1b[A";

/// Runs single commands and a Raft trace, then an interactive session with corrections, history and
/// concurrent log messages.
pub fn session(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let leader = cluster.leader(None)?;
    let node = other_nodes(leader)[0];
    scripted(&cluster, node)?;
    raft_trace(&cluster, leader)?;

    let prompt = format!("node{node}>");
    let mut session = Session::attach(&cluster, node)?;
    session.see_line(&prompt)?;
    interactive(&mut session, &prompt)?;
    log_lines_do_not_garble(&cluster, &mut session, &prompt, leader)?;
    session.detach()?;
    // The session has released the serial port.
    cluster.shell(node, "kv get name")?;
    Ok(())
}

fn scripted(cluster: &Cluster, node: u16) -> Result<()> {
    let node_word = node.to_string();
    let sh = |command: &str| cluster.attempt(&["sh", &node_word, command]);
    let shown: Value = serde_json::from_slice(&sh("raft status --json")?.stdout)?;
    let served = cluster.raft(node)?;
    ensure!(shape(&shown) == shape(&served), "shell and HTTP differ:\n{shown}\n{served}");
    ensure!(sh("kv set greeting hello")?.status.code() == Some(0));
    let got = sh("kv get greeting")?;
    ensure!(got.stdout == b"hello\n", "kv get shows {:?}", got.stdout.escape_ascii());
    ensure!(sh("kv get nothing")?.status.code() == Some(0));
    for wrong in ["dance", "kv set a", "kv get 'open", "raft stats"] {
        let answer = sh(wrong)?;
        ensure!(answer.status.code() == Some(1), "'{wrong}' is no failure");
        ensure!(answer.stdout.is_empty() && !answer.stderr.is_empty());
    }
    Ok(())
}

/// `raft trace` prints each step of Raft on the console as a JSON object, until it is turned off.
fn raft_trace(cluster: &Cluster, leader: u16) -> Result<()> {
    let leader_word = leader.to_string();
    cluster.run(&["sh", &leader_word, "raft trace on"])?;
    cluster.write(leader, "traced", "yes")?;
    let traced = || -> Result<Vec<String>> {
        let printed = cluster.serial_log(leader)?;
        let starts = printed.lines().filter_map(|line| Some(&line[line.find("{\"event\":")?..]));
        Ok(starts.map(str::to_owned).collect())
    };
    // QEMU may garble its log while a client is attached, so the next one waits for this line.
    wait::until("the commit is traced", TIMEOUT, || {
        Ok(traced()?.iter().any(|line| line.contains("\"Commit\"") && line.contains("\"trace\"}")))
    })?;
    cluster.run(&["sh", &leader_word, "raft trace off"])?;
    let lines = traced()?;
    let (mut names, mut garbled) = (Vec::new(), Vec::new());
    for line in &lines {
        let name = event_name(line, &leader_word).or_else(|| {
            garbled.push(line);
            without_a_repetition(line).find_map(|line| event_name(&line, &leader_word))
        });
        names.push(name.with_context(|| format!("this is no event of the leader: {line}"))?);
    }
    for name in ["InitState", "Replicate", "Commit", "SendAppendEntriesRequest"] {
        ensure!(names.iter().any(|known| known == name), "no {name} in {names:?}");
    }
    // QEMU may write a byte to its log twice when a client disconnects from the serial port.
    ensure!(garbled.len() <= 2, "these lines are garbled: {garbled:?}");
    ensure!(names[0] == "InitState", "the trace begins with {}", names[0]);
    cluster.write(leader, "traced", "no")?;
    ensure!(traced()?.len() == lines.len(), "the trace goes on after its end");
    Ok(())
}

/// The name of the event in a line of this node's trace.
fn event_name(line: &str, node: &str) -> Option<String> {
    let line: Value = serde_json::from_str(line).ok()?;
    let name = line["event"]["name"].as_str()?;
    (line["event"]["nid"] == node && line["tag"] == "trace").then(|| name.to_owned())
}

/// What the line may have been before one of its characters was doubled.
fn without_a_repetition(line: &str) -> impl Iterator<Item = String> {
    let doubled = line.char_indices().filter(|(at, letter)| line[..*at].ends_with(*letter));
    doubled.map(|(at, letter)| [&line[..at], &line[at + letter.len_utf8()..]].concat())
}

/// The keys of an object, including nested objects, and the types of their values.
fn shape(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            fields.iter().map(|(key, value)| (key.clone(), shape(value))).collect()
        }
        Value::Array(values) => values.iter().map(shape).collect(),
        // Numbers that are unknown at the moment are null.
        Value::Null | Value::Number(_) => "number or null".into(),
        Value::String(_) => "text".into(),
        Value::Bool(_) => "yes or no".into(),
    }
}

fn interactive(session: &mut Session, prompt: &str) -> Result<()> {
    // Tab completes a word. If there are several candidates, a second Tab lists them.
    session.press(b"r\t")?;
    session.see("completion: raft or reboot", |screen| screen.line().ends_with("> r"))?;
    session.press(b"\t")?;
    session.see("a choice", |screen| screen.above().iter().any(|line| line == "raft  reboot"))?;
    session.press(b"a\tst\t")?;
    session.see_line(&format!("{prompt} raft status"))?;
    let answer = session.enter(prompt)?;
    ensure!(answer.iter().any(|line| line.contains("term")), "raft status: {answer:?}");

    let answer = type_and_enter(session, prompt, b"help")?;
    for command in ["kv get KEY", "raft status", "poweroff"] {
        ensure!(answer.iter().any(|line| line.contains(command)), "no '{command}' in help");
    }
    let answer = type_and_enter(session, prompt, b"kv set name Ada")?;
    ensure!(answer == ["OK"], "kv set: {answer:?}");

    // Inserts a missing letter in the middle of the line.
    session.press(b"kv get nme")?;
    session.press(&LEFT.repeat(2))?;
    let column = prompt.len() + " kv get n".len();
    session.see("the cursor behind the n", |screen| screen.column() == column)?;
    session.press(b"a")?;
    session.see_line(&format!("{prompt} kv get name"))?;
    let answer = session.enter(prompt)?;
    ensure!(answer == ["Ada"], "kv get: {answer:?}");

    // Edits a command from the history.
    session.press(&UP.repeat(2))?;
    session.see_line(&format!("{prompt} kv set name Ada"))?;
    session.press(b"\x7f\x7f\x7fBob")?;
    let answer = session.enter(prompt)?;
    ensure!(answer == ["OK"], "kv set from the history: {answer:?}");
    session.press(&UP.repeat(2))?;
    let answer = session.enter(prompt)?;
    ensure!(answer == ["Bob"], "kv get from the history: {answer:?}");

    let answer = type_and_enter(session, prompt, b"rafd status")?;
    let is_helpful = answer.iter().any(|line| line.contains("Did you mean 'raft'?"));
    ensure!(is_helpful, "an unknown command: {answer:?}");
    Ok(())
}

fn type_and_enter(session: &mut Session, prompt: &str, keys: &[u8]) -> Result<Vec<String>> {
    session.press(keys)?;
    session.enter(prompt)
}

/// Log messages must not garble a half-typed line, which stays at the bottom.
fn log_lines_do_not_garble(
    cluster: &Cluster,
    session: &mut Session,
    prompt: &str,
    leader: u16,
) -> Result<()> {
    let half = format!("{prompt} kv get na");
    session.press(b"kv get na")?;
    session.see_line(&half)?;
    let before = session.screen().above().len();
    cluster.control("kill", leader)?;
    cluster.leader(Some(leader))?;
    session.see("log lines above, the line below", |screen| {
        screen.above().len() > before && screen.line() == half
    })?;
    let lines = session.screen().above().split_off(before);
    // The killed leader may also have been the primary of the ledger.
    let is_of_service = |line: &str| line.contains("raft:") || line.contains("bft:");
    let is_log = |line: &String| line.starts_with('[') && is_of_service(line);
    ensure!(lines.iter().all(is_log), "not only log lines: {lines:?}");
    session.press(b"me")?;
    session.see_line(&format!("{half}me"))?;
    // There may be more log messages before the answer.
    let answer = session.enter(prompt)?;
    ensure!(answer.iter().any(|line| line == "Bob"), "the line was garbled: {answer:?}");
    Ok(())
}
