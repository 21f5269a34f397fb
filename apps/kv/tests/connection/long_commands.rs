//! Commands with many words, and transactions with many commands.

use base::limits;

use crate::{Server, request};

fn numbered(count: usize, form: &str) -> String {
    (0..count).map(|number| form.replace('#', &number.to_string())).collect()
}

#[test]
fn commands_are_limited_by_their_size() {
    let mut server = Server::upgraded(1);
    assert_eq!(server.ask(1, &format!("MSET{}", numbered(10_000, " key:# #"))), "+OK");
    let keys = numbered(25_000, " key:#");
    assert!(server.ask(1, &format!("MGET{keys}")).starts_with("*25000 $1 0 $1 1"));
    assert_eq!(
        server.ask(1, &format!("WATCH{keys}\nDEL{keys}\nMULTI\nEXEC")),
        "+OK :10000 +OK *-1"
    );
    assert!(
        server
            .ask(1, &format!("DEL{}", numbered(30_000, " key:#")))
            .contains("at most 1056768 bytes")
    );
    let two_cells_each = numbered(10_000, " key:# 01234567890123456789");
    assert!(server.ask(1, &format!("MSET{two_cells_each}\nDBSIZE")).ends_with("several parts :0"));
}

#[test]
fn a_transaction_is_limited_by_its_size() {
    let mut server = Server::upgraded(1);
    let replies = server.ask(1, &format!("MULTI\n{}EXEC", numbered(10_000, "INCR n\n")));
    assert!(replies.ends_with(":9999 :10000"));
    let replies = server.ask(1, &format!("MULTI\n{}EXEC\nGET n", numbered(30_000, "INCR n\n")));
    assert!(replies.ends_with("previous errors. $5 10000"));
}

#[test]
fn a_command_that_is_too_long_aborts_its_transaction() {
    let value = "v".repeat(limits::VALUE_MAX_BYTES + 1);
    let replies =
        Server::upgraded(1).ask(1, &format!("MULTI\nSET a 1\nSET b {value}\nEXEC\nDBSIZE"));
    assert!(replies.ends_with("previous errors. :0"), "{replies}");
}

#[test]
fn members_of_the_first_release_get_nothing_new() {
    let mut server = Server::new(1);
    assert_eq!(server.ask(1, &format!("DEL{}", numbered(1_023, " #"))), ":0");
    let (del, mset) =
        (format!("DEL{}", numbered(1_024, " #")), format!("MSET{}", numbered(1_024, " #")));
    for lines in ["MULTI\nSET a 1\nEXEC", &del, &mset, "CONFIG SET notify-keyspace-events KEA"] {
        let replies = server.ask(1, &format!("{lines}\nDBSIZE"));
        assert!(replies.ends_with("upgrade all of them first :0"), "{replies}");
    }
}

#[test]
fn the_keys_of_a_waiting_read_are_accounted() {
    let mut server = Server { commits: false, ..Server::upgraded(1) };
    let mut words = vec![&[b'k'; 1_000][..]; 1_000];
    words[0] = b"MGET";
    server.send(1, b"SET k v\r\n");
    server.send(1, &request(&words));
    assert!(server.service.client_bytes() > 999_000);
}
