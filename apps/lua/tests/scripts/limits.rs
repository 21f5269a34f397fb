//! Each limit, at, just above and far above it.

use bytes::Bytes;
use lua::{Engine, Exceeded, MEMORY_MAX_BYTES, MESSAGE_MAX_BYTES, SOURCE_MAX_BYTES, STEPS_MAX};
use sessions::Reply;

use crate::{Echo, measure, run};

fn fails_with(source: &str, text: &str) -> bool {
    matches!(run(source), Ok(Reply::Error(error)) if String::from_utf8_lossy(&error).contains(text))
}

fn with_arguments(source: &str, arguments: &[Bytes]) -> Result<Reply, Exceeded> {
    Engine::default().run(source.as_bytes(), &[], arguments, 0, &mut { STEPS_MAX }, &mut Echo)
}

/// With `--release -- --nocapture`, this shows whether steps are still a fair measure of time.
#[test]
#[expect(clippy::disallowed_methods, reason = "the time is only printed")]
fn endless_scripts_end() {
    let mut engine = Engine::default();
    for script in include_str!("endless.txt").lines() {
        let times = (0..5).map(|_| {
            let start = std::time::Instant::now();
            assert!(measure(&mut engine, script).0.is_err(), "{script}");
            start.elapsed().as_micros()
        });
        println!("{:6} µs  {script}", times.min().unwrap());
    }
}

#[test]
fn a_run_can_end_at_any_step() {
    let script = "return {pcall(cjson.encode, {redis.call('echo', 1)})}";
    let mut engine = Engine::default();
    let mut attempt = |source: &str, mut steps: u32| {
        let words: [Bytes; 1] = ["a".into()];
        (engine.run(source.as_bytes(), &words, &words, 1, &mut steps, &mut Echo), steps)
    };
    let (reply, needed) = measure(&mut Engine::default(), script);
    for steps in 0..needed {
        assert_eq!(attempt(script, steps), (Err(Exceeded::STEPS), 0));
    }
    assert_eq!(attempt(script, needed), (reply, 0));
    assert_eq!(attempt("while 1 do end", u32::MAX), (Err(Exceeded::STEPS), u32::MAX - STEPS_MAX));
}

#[test]
fn memory_is_limited() {
    let script = "return collectgarbage('count') * 1024";
    let used = |size: usize| with_arguments(script, &[vec![1; size].into()]);
    let Ok(Reply::Integer(base)) = used(7) else { panic!("it runs") };
    let room = MEMORY_MAX_BYTES - base as usize + 7;
    assert_eq!(used(room), Ok(Reply::count(MEMORY_MAX_BYTES)));
    assert_eq!(used(room + 1), Err(Exceeded::MEMORY));
    assert_eq!(used(room * 20), Err(Exceeded::MEMORY));
    assert!(with_arguments("", &vec![Bytes::new(); 1_000_000]).is_err());
}

#[test]
fn pcall_catches_no_limit() {
    assert_eq!(run("pcall(redis.pcall, 'refused')"), Err(Exceeded("ERR refused")));
    assert_eq!(run("pcall(redis.pcall, 'costly')"), Err(Exceeded::STEPS));
    assert_eq!(run("pcall(redis.pcall, 'large')"), Err(Exceeded::MEMORY));
    assert_eq!(run("pcall(redis.pcall, 'long')"), Err(Exceeded::MEMORY));
}

#[test]
fn commands_and_replies_are_limited() {
    for script in ["return ARGV[1]", "redis.call(ARGV[1]) redis.call(ARGV[1])"] {
        let limit = |size: usize| with_arguments(script, &[vec![1; size].into()]).err();
        assert_eq!(limit(MESSAGE_MAX_BYTES - 64), None);
        assert_eq!(limit(MESSAGE_MAX_BYTES - 63), Some(Exceeded::MESSAGE));
        assert_eq!(limit(MESSAGE_MAX_BYTES * 2), Some(Exceeded::MESSAGE));
    }
    let nested = |depth: u32| run(&format!("local t for i = 1, {depth} do t = {{t}} end return t"));
    assert!(matches!(nested(32), Ok(Reply::Array(_))));
    assert_eq!(nested(33), Err(Exceeded::DEPTH));
    assert_eq!(run("local t = {} t.map = {t} return t"), Err(Exceeded::DEPTH));
}

#[test]
fn the_source_is_limited() {
    let check = |source: &str| Engine::default().check(source.as_bytes());
    let longest = "redis.call('set', KEYS[1], 100) ".repeat(SOURCE_MAX_BYTES / 32);
    assert_eq!((longest.len(), check(&longest)), (SOURCE_MAX_BYTES, Ok(())));
    assert_eq!(check(&format!("{longest} ")), Err(Reply::error(Exceeded::SOURCE.0)));
    assert_eq!(run(&longest.repeat(100)), Err(Exceeded::SOURCE));
    assert_eq!(check("return (").err(), run("return (").ok());
    let quadratic = format!("return {} 1", "a or ".repeat(3000));
    assert_eq!(check(&quadratic), Err(Reply::error(Exceeded::STEPS.0)));
}

#[test]
fn nesting_is_limited() {
    for (script, most, error) in [
        ("assert(loadstring(('do '):rep(@) .. ('end '):rep(@)))", 78, "syntax levels"),
        ("string.find('', ('a*'):rep(@))", 99, "too complex"),
        ("cjson.decode(('['):rep(@) .. (']'):rep(@))", 100, "too many nested"),
        ("local t for i = 1, @ do t = {t} end cjson.encode(t)", 100, "excessive nesting"),
        ("local function f(n) if n > 0 then assert(pcall(f, n - 1)) end end f(@)", 30, "overflow"),
    ] {
        let [at, above, far] = [most, most + 1, 3000].map(|n| script.replace('@', &n.to_string()));
        assert_eq!(run(&format!("pcall(function() {far} end) {at} {at}")), Ok(Reply::Nil), "{at}");
        assert!(fails_with(&above, error) && fails_with(&far, error), "{above}");
    }
}

#[test]
fn the_deepest_scripts_fit_a_small_stack() {
    let test = || {
        for deep in [
            "loadstring(('function f() '):rep(100))",
            "loadstring((('a,'):rep(20) .. 'a = function() '):rep(40))",
            "string.find('', ('a*'):rep(200))",
            "cjson.decode(('['):rep(200))",
            "local t = {} t[1] = t cjson.encode(t)",
            "string.format('%.99e', 1e-300)",
        ] {
            for recursion in ["string.gsub('a', 'a', f)", "table.sort({1, 2}, f)", "xpcall(f, f)"] {
                for depth in [0, 15, 29, 100] {
                    let _ = run(&format!(
                        "local n = 0 local function f() n = n + 1 pcall(type, 1)
                         if n > {depth} then {deep} else {recursion} end end xpcall(f, f)"
                    ));
                }
            }
        }
    };
    std::thread::Builder::new().stack_size(96 * 1024).spawn(test).unwrap().join().unwrap();
}

#[test]
fn extreme_arguments_are_harmless() {
    assert!(fails_with("unpack({}, -2^31, 2^31 - 1)", "too many results"));
    assert!(fails_with("unpack({}, 0, 2^31 - 1)", "too many results"));
    assert!(fails_with("string.dump(function() end)", "unable to dump"));
    assert!(fails_with("error({})", "ERR unknown error"));
    assert!(fails_with("redis.setresp(3)", "must be 2"));
    assert_eq!(run("return bit.tohex(255, -2^31)"), Ok(Reply::text("000000FF")));
}

#[test]
#[should_panic = "a bug of the host"]
fn a_panic_of_the_host_reaches_the_caller() {
    let _ = run("pcall(redis.call, 'panic')");
}
