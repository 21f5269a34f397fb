//! No input is lost, however much of it arrives and however slow the commands and the line are.

use std::collections::VecDeque;

use proptest::prelude::*;
use shell::editor::LINE_MAX;
use shell::{Console, Source};

fn console() -> Console {
    Console::new("> ".into(), |_| Vec::new())
}

/// Answers all commands in these bytes; those that start with `bad` fail. Returns them, and the output.
fn enter(console: &mut Console, bytes: &[u8]) -> (Vec<String>, String) {
    let (mut ran, mut output) = (Vec::new(), Vec::new());
    for chunk in bytes.chunks(16) {
        console.handle_bytes(chunk);
        while let Some(line) = console.poll_line() {
            console.answer(&line.source, "", u8::from(line.text.starts_with("bad")));
            ran.push(line.text);
        }
        output.extend(console.poll_output().unwrap_or_default());
    }
    (ran, String::from_utf8(output).unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn every_command_runs_once_and_in_order(
        commands in proptest::collection::vec(("[a-z][ -~]{0,40}", 0..3_usize), 1..1_000),
        are_requests: bool,
        answer_every in 1..30_usize,
        answer_bytes in prop_oneof![Just(3), 0..3_000_usize],
        sent_per_turn in 200..2_000_usize,
    ) {
        let typed = |(text, end): &(String, usize)| match are_requests {
            true => format!("\x1et {text}\n"),
            false => format!("{text}{}", ["\r", "\n", "\r\n"][*end]),
        };
        let input: String = commands.iter().map(typed).collect();
        let (mut console, mut input) = (console(), input.as_bytes());
        let (mut ran, mut running, mut backlog) = (Vec::new(), VecDeque::new(), 0);
        for turn in 0..1_000_000 {
            console.handle_bytes(input.split_off(..console.room().min(input.len())).unwrap());
            running.extend(std::iter::from_fn(|| console.poll_line()));
            if turn % answer_every == 0 && let Some(line) = running.pop_front() {
                console.answer(&line.source, &"x".repeat(answer_bytes), 0);
                ran.push(line.text);
            }
            backlog += console.poll_output().map_or(0, |output| output.len());
            prop_assert!(backlog < 128 * 1024, "unsent output is bounded");
            backlog = backlog.saturating_sub(sent_per_turn);
            console.handle_backlog(backlog);
            if ran.len() == commands.len() {
                break;
            }
        }
        prop_assert!(ran.iter().eq(commands.iter().map(|(text, _)| text)));
        prop_assert_eq!(console.poll_line(), None);
    }
}

#[test]
fn a_line_that_lacks_characters_is_not_run() {
    let mut console = console();
    assert_eq!(enter(&mut console, &[&[b'x'; LINE_MAX][..], b"\n"].concat()).0[0].len(), LINE_MAX);
    for (line, reason) in [
        (vec![b'x'; LINE_MAX + 1], "longer than 1024"),
        (vec![b'x'; 100 * LINE_MAX], "longer than 1024"),
        ("set a café".into(), "printable ASCII"),
        (b"set a 5\xa3".into(), "printable ASCII"),
        (b"set a \x1ab".into(), "printable ASCII"),
        (b"set a \"b\tc\"".into(), "printable ASCII"),
    ] {
        let (ran, output) = enter(&mut console, &[&line[..], b"\nnext\n\x1es !sync\n"].concat());
        assert_eq!(ran, ["next"]);
        assert!(output.contains(reason) && output.ends_with("\x032\r\n"), "{output:?}");
    }
    assert_eq!(enter(&mut console, "é\x15a\tb\né\x03c\n".as_bytes()).0, ["a b", "c"]);
}

#[test]
fn sync_waits_for_what_was_typed_and_reports_its_status() {
    let mut console = console();
    console.handle_bytes(b"slow\rbad\r\x1es !sync\n");
    assert!(!enter(&mut console, b"").1.contains('\x02'));
    assert!(!console.poll_output().unwrap().contains(&2));
    assert!(enter(&mut console, b"\0").1.ends_with("\x02s\r\n2\r\n\x031\r\n"));
    assert!(enter(&mut console, b"good\r\x1es !sync\n").1.ends_with("\x02s\r\n3\r\n\x030\r\n"));
}

#[test]
fn commands_during_a_shutdown_are_refused() {
    let mut console = console();
    console.handle_bytes(b"reboot\rone\r\x1et two\n");
    assert_eq!(console.poll_line().unwrap().text, "reboot");
    console.close();
    console.answer(&Source::Person, "", 0);
    let (ran, output) = enter(&mut console, b"three\r\x1es !sync\n");
    assert!(ran.is_empty() && !output.contains("\x02s"));
    assert_eq!(output.matches("was not run").count(), 3);
}

#[test]
fn a_flood_of_log_lines_is_cut_short_and_does_not_block_input() {
    let mut console = console();
    (0..10_000).for_each(|_| console.print_log(&"x".repeat(98)));
    assert!(console.room() > 0);
    assert_eq!(console.poll_output().unwrap().len(), 492 * 100);
    console.handle_backlog(0);
    assert!(console.poll_output().unwrap().starts_with(b"(9508 log lines"));
}
