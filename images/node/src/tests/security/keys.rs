//! A node that gets another link key.

use base::{ClusterId, NodeId};
use crypto::{LinkKey, SealingKey, SigningKey};

use super::{TOKEN, settings};
use crate::tests::world::World;

/// The world's nodes begin with master key 4.
fn file(masters: &[u8], node: u16) -> Vec<u8> {
    let derive = |it: &u8| (SigningKey::take(&mut [*it; 32]), SealingKey::new([it + 1; 32]));
    let owner = (ClusterId(1), NodeId::new(node).unwrap());
    LinkKey::issue(&Vec::from_iter(masters.iter().map(derive)), owner, [masters.len() as u8; 32])
}

#[test]
fn a_key_is_only_taken_if_nothing_is_lost_and_outlasts_a_loss_of_power() {
    let mut world = World::with_containers_and(&settings("no"));
    world.pass_ms(1_000);
    let put = |world: &mut World, file| world.call_as(TOKEN, "PUT /v1/security/key", file).status;
    let identity = |world: &mut World| world.administer("POST /v1/identities/a", "")["uri"].clone();
    let (name, uri) = (SealingKey::new([9; 32]).name().to_string(), identity(&mut world));
    let rotate = format!("PUT /v1/security/rotation?key={name}");
    (0..30).for_each(|it| _ = world.administer(&format!("PUT /v1/secrets/n{it}"), "value"));
    assert_eq!(world.call_as(TOKEN, &rotate, "").status, 400);
    // A member knows the key of the secrets, but not the one that signs.
    let owner = (ClusterId(1), NodeId::new(1).unwrap());
    let forged = [(SigningKey::take(&mut [1; 32]), SealingKey::new([5; 32]))];
    let wrong = [vec![], file(&[4, 8], 3), file(&[8], 1), LinkKey::issue(&forged, owner, [1; 32])];
    assert_eq!(wrong.map(|it| put(&mut world, it)), [400, 400, 409, 409]);

    assert_eq!(put(&mut world, file(&[4, 8], 1)), 200);
    world.administer(&rotate, "");
    world.pass_ms(2_000);
    assert_eq!(put(&mut world, file(&[8], 1)), 409, "the old authority is not retired");
    world.administer("DELETE /v1/security/rotation", "");
    assert_eq!([file(&[4], 1), file(&[8], 1)].map(|it| put(&mut world, it)), [409, 200]);
    let authority = world.administer("GET /v1/security/ca", "");

    world.restart_as_before();
    world.pass_ms(2_000);
    assert_eq!(world.administer("GET /v1/security", "")["master_keys"], name);
    assert_eq!(
        (world.administer("GET /v1/security/ca", ""), identity(&mut world)),
        (authority, uri)
    );
    let (state, key) = (world.node.security(), SealingKey::new([9; 32]));
    assert!(state.secrets.iter().all(|it| it.open(&key).is_some_and(|it| it == b"value")));
    assert_eq!(world.corrupt(&[9; 32]), 0, "the key is on the disk in clear");
}
