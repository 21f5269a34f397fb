//! The users and secrets of containers.

use super::*;
use crate::tests::security::{PASSWORD, TOKEN, settings};

/// Prints the content of each file, or `-`, and then waits.
fn reader(paths: &[&str]) -> Vec<u8> {
    let places = || (100..).step_by(50).zip(paths);
    let data = String::from_iter(
        places().map(|(at, path)| format!(r#"(data (i32.const {at}) "{path}")"#)),
    );
    let calls = places()
        .map(|(at, path)| format!("(call $show (i32.const {at}) (i32.const {}))", path.len()));
    program(&format!(
        r#"{data} (data (i32.const 90) "-")
        (func $show (param $at i32) (param $length i32) (local $count i32)
            (i32.store (i32.const 12) (i32.const 99))
            (local.set $count (call $read (call $open (local.get $at) (local.get $length) (i32.const 0))))
            (if (local.get $count)
                (then (call $write (i32.const 1) (i32.const 1000) (local.get $count)))
                (else (call $write (i32.const 1) (i32.const 90) (i32.const 1)))))
        (func (export "_start") {})"#,
        String::from_iter(calls)
    ))
}

#[test]
fn a_container_has_its_users_keys_and_its_secrets_and_strangers_cannot_look_into_it() {
    let mut world = World::with_containers_and(&settings("no"));
    world.put_user("shop", "on ~shop:* +@all");
    world.put_user("ops", &format!("on >{PASSWORD} ~ops:* +@all -@security"));
    world.administer("PUT /v1/secrets/db", "S");
    world.administer("PUT /v1/secrets/other", "O");
    world.redis("MSET shop:a A bank:a B");
    let paths = ["kv/shop:a", "kv/bank:a", "run/secrets/db", "run/secrets/other"];
    succeed(&mut world, "PUT", "/v1/images/reader", &reader(&paths));
    let of = |user, secrets| {
        json!({ "image": "reader", "ports": [], "restart": "never", "user": user, "secrets": secrets })
.to_string()
    };
    let shop = of("shop", json!(["db"]));
    for (token, body, status) in [
        ("", &shop, 403),
        (PASSWORD, &shop, 403),
        (PASSWORD, &of("ops", json!(["db"])), 403),
        (TOKEN, &of("nobody", json!([])), 400),
        (TOKEN, &of("shop", json!(["none"])), 400),
        (TOKEN, &shop, 200),
    ] {
        assert_eq!(
            world.call_as(token, "PUT /v1/containers/shop", body).status,
            status,
            "{token} {body}"
        );
    }
    run(&mut world, "plain", &reader(&paths), json!({ "ports": [], "restart": "never" }));
    world.pass_ms(2_000);
    assert_eq!(
        world.call_as(TOKEN, "GET /v1/containers/shop/logs", "").body.lines().next(),
        Some("A-S-")
    );
    assert_eq!(log(&mut world, "plain").lines().next(), Some("AB--"));
    for request in
        ["GET /v1/containers/shop", "GET /v1/containers/shop/logs", "DELETE /v1/containers/shop"]
    {
        assert_eq!(
            ["", PASSWORD].map(|token| world.call_as(token, request, "").status),
            [403; 2],
            "{request}"
        );
    }
}
