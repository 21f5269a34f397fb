//! The responses of an ACME authority, separated by zero bytes.

use std::sync::LazyLock;

use acme::{Order, Progress, Reader, Response, Url};
use tls::Key;

fn read(bytes: &[u8], piece_bytes: usize) -> Option<Response> {
    let mut reader = Reader::default();
    bytes.chunks(piece_bytes).try_for_each(|piece| reader.receive(piece)).ok()?;
    reader.complete(true).cloned()
}

pub(super) fn run(bytes: &[u8]) {
    static KEY: LazyLock<Key> = LazyLock::new(|| Key::of_secret([1; 32]));
    let directory = Url::parse("https://a/").expect("it is valid");
    let mut order = Order::new(directory, KEY.clone(), "", "shop.test", KEY.clone());
    for part in bytes.split(|byte| *byte == 0) {
        let Some(response) = read(part, usize::MAX) else { break };
        assert_eq!(read(part, 3).map(|it| it.body).as_ref(), Some(&response.body));
        match order.handle_response(&response) {
            Ok(Progress::Next(wait)) => assert!(wait.as_millis() <= 30_000),
            Ok(Progress::Issued(_)) => break,
            Err(failure) => return assert!(!failure.text.contains(char::is_control)),
        }
    }
    // Nothing that the authority sends may add lines to a request.
    let text = order.request().text;
    assert_eq!(text.matches(['\r', '\n']).count(), if text.starts_with("GET ") { 10 } else { 14 });
}
