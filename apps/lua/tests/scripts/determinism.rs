//! A log must mean the same on every node and in every release.

use lua::{Edition, Engine};
use sessions::Reply;

use crate::{EDITIONS, SCRIPTS, SECOND_SCRIPTS, measure, run, run_in};

const FIRST_LIBRARIES: [&str; 7] = ["_G", "string", "table", "math", "bit", "cjson", "redis"];

/// The steps of some typical scripts, and a digest of the steps and outcomes of many.
fn fingerprint(edition: Edition, further: &str) -> ([u32; 4], String) {
    let mut engine = Engine::new(edition);
    let steps = [
        "return 1",
        "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0",
        "local sum = 0 for i = 1, 1000 do sum = sum + i end return sum",
        "return cjson.encode(cjson.decode('{\"a\": [1, 2.5]}'))",
    ]
    .map(|script| measure(&mut engine, script).1);
    let exact = "local r = {collectgarbage('count') * 1024} for name, f in pairs(math) do
        if type(f) == 'function' then r[#r + 1] = ('%.17g'):format(f(0.7, 3.1) or 0) end end return r";
    let scripts = SCRIPTS.lines().chain(include_str!("endless.txt").lines()).chain([exact]);
    let scripts = scripts.chain(further.lines());
    let all: String = scripts.map(|script| format!("{:?}", measure(&mut engine, script))).collect();
    (steps, hex::encode(lua::digest(all.as_bytes())))
}

/// If this fails, the logs of release 0.3.0 replay differently: see docs/internals/scripts.md.
#[test]
fn the_first_edition_is_fixed() {
    assert_eq!(
        fingerprint(Edition::First, ""),
        ([1132, 2694, 4331, 2513], "17b990e75c491c847e671188490a605a7118058c".into())
    );
}

/// Once the second edition is released, this must never fail either.
#[test]
fn the_second_edition_is_fixed() {
    let further = [SECOND_SCRIPTS, include_str!("endless-second.txt")].concat();
    assert_eq!(
        fingerprint(Edition::Second, &further),
        ([1138, 2707, 4343, 2565], "76fb65b846226eeadea712a8043f792cc3012555".into())
    );
}

#[test]
fn the_first_edition_lacks_what_the_second_adds() {
    for library in ["cmsgpack", "struct"] {
        let reply = run_in(Edition::First, &format!("return {library}"));
        assert!(format!("{reply:?}").contains("nonexistent global variable"), "{reply:?}");
    }
    let weak = "local t = setmetatable({{}}, {__mode = 'v'}) collectgarbage() return #t";
    assert_eq!(EDITIONS.map(|it| run_in(it, weak)), [1, 0].map(|it| Ok(Reply::Integer(it))));
    let statuses = EDITIONS.map(|it| run_in(it, "return {ok = 'set'}"));
    assert_eq!(statuses, [Ok(Reply::text("set")), Ok(Reply::Simple("set"))]);
}

#[test]
fn addresses_and_random_numbers_are_fixed() {
    let script = "local t, r = {}, '' for i = 1, 9 do t[{}] = i end t[type] = 0
        for _, i in pairs(t) do r = r .. i end
        return table.concat({r, tostring(t), math.random(1000), 0/0, -(0/0)}, ' ')";
    let texts =
        ["5821964370 table: 0x00007698 769 nan nan", "1763958204 table: 0x00006928 769 nan nan"];
    assert_eq!(EDITIONS.map(|it| run_in(it, script)), texts.map(|it| Ok(Reply::text(it))));
}

/// Scripts that call each function of these libraries with all kinds of arguments.
fn calls(libraries: &[&str]) -> Vec<String> {
    let values =
        ["nil", "-1", "2^31", "-2^31", "2^63", "0/0", "'%'", "('ab'):rep(50)", "{1, 2}", "type"];
    let mut scripts = Vec::new();
    for library in libraries {
        for choice in 0..1000 {
            let arguments = [1, 10, 100].map(|digit| values[choice / digit % 10]);
            let arguments = arguments.join(",").replace(",nil", "");
            scripts.push(format!(
                "local r = {{}} for _, f in pairs({library}) do
                 r[#r + 1] = {{pcall(f, {arguments})}} end return r"
            ));
        }
    }
    scripts
}

/// The digest is that of release 0.3.0.
#[test]
fn each_function_of_the_first_edition_is_fixed() {
    let mut engine = Engine::new(Edition::First);
    let mut scripts = calls(&FIRST_LIBRARIES);
    scripts.extend(include_str!("endless-second.txt").lines().map(String::from));
    let all: String = scripts.iter().map(|it| format!("{:?}", measure(&mut engine, it))).collect();
    assert_eq!(
        hex::encode(lua::digest(all.as_bytes())),
        "4ecac8f34414c273a1f0a42526e29496c1069570"
    );
}

#[test]
fn earlier_runs_leave_no_trace() {
    let mut scripts = [calls(&FIRST_LIBRARIES), calls(&["cmsgpack", "struct"])].concat();
    scripts.extend(SCRIPTS.lines().chain(SECOND_SCRIPTS.lines()).map(String::from));
    for edition in EDITIONS {
        let mut engine = Engine::new(edition);
        for script in &scripts {
            let fresh = measure(&mut Engine::new(edition), script);
            assert_eq!(measure(&mut engine, script), fresh, "{script}");
        }
    }
}

#[test]
fn doubles_maps_sets_and_other_statuses_become_replies() {
    assert_eq!(run("return {double = 1.5}"), Ok(Reply::Double("1.5".into())));
    let a = Reply::text("a");
    let one = Reply::Integer(1);
    let replies = vec![Reply::Map(vec![a.clone(), one]), Reply::Set(vec![a.clone()]), a];
    assert_eq!(
        run("return {{map = {a = 1}}, {set = {a = 1}}, {ok = 'a'}}"),
        Ok(Reply::Array(replies))
    );
}
