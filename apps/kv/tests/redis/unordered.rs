//! Commands whose replies Redis does not specify exactly: scans, and random choices.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::differences::{Case, called};
use crate::peer::Peer;
use crate::reply::Reply;

/// No scan of these tests needs more calls.
const SCAN_CALLS_MAX: usize = 10_000;

/// Executes a command. A scan is continued to its end, and its reply is the sorted list of all that it has
/// found.
pub fn execute(peer: &mut dyn Peer, words: &[Bytes]) -> Reply {
    let (cursor_at, width) = match &words[0][..] {
        b"SCAN" => (1, 1),
        b"SSCAN" => (2, 1),
        b"HSCAN" | b"ZSCAN" => (2, 2),
        _ => return peer.execute(words),
    };
    let (mut words, mut found) = (words.to_vec(), BTreeSet::new());
    for _ in 0..SCAN_CALLS_MAX {
        let reply = peer.execute(&words);
        let [Reply::Bulk(cursor), Reply::Array(page)] = reply.elements() else { return reply };
        found.extend(page.chunks(width).map(|element| Reply::Array(element.to_vec())));
        if cursor == b"0" {
            return Reply::Array(found.into_iter().collect());
        }
        words[cursor_at] = cursor.clone().into();
    }
    Reply::Simple("(a scan without an end)".into())
}

/// Whether Redis has chosen elements at random.
pub fn is_random(case: &Case) -> bool {
    let names = ["SPOP", "SRANDMEMBER", "HRANDFIELD", "ZRANDMEMBER"];
    names.iter().any(|name| called(&case.words)[0] == name) && !case.theirs.elements().is_empty()
}

/// Whether Redis could have made our choice. If that removes elements, Redis then lacks the same ones.
pub fn adopt_choice(server: &mut dyn Peer, case: &Case) -> bool {
    let [name, key, options @ ..] = called(&case.words) else { return false };
    if case.ours.shape() != case.theirs.shape() {
        return false;
    }
    if name == "SPOP" {
        let mut apply = |name: &'static str, reply: &Reply| {
            let members = reply.elements().iter().filter_map(|member| match member {
                Reply::Bulk(member) => Some(member.clone().into()),
                _ => None,
            });
            server.execute(&Vec::from_iter([name.into(), key.clone()].into_iter().chain(members)))
        };
        // If Redis has popped everything, the key is deleted again.
        return apply("SADD", &case.theirs) == apply("SREM", &case.ours);
    }
    let mut all = vec![name.clone(), key.clone(), "1000000".into()];
    all.extend(options.iter().skip(1).cloned());
    let all = server.execute(&all);
    // In RESP2, members and their values take turns.
    let is_flat = options.len() > 1 && matches!(all.elements()[0], Reply::Bulk(_));
    let width = if is_flat { 2 } else { 1 };
    let all = BTreeSet::from_iter(all.elements().chunks(width));
    let chosen = BTreeSet::from_iter(case.ours.elements().chunks(width));
    let may_repeat = options.first().is_some_and(|count| count.starts_with(b"-"));
    chosen.is_subset(&all) && (may_repeat || chosen.len() * width == case.ours.elements().len())
}
