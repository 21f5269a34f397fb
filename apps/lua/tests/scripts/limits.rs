//! Each limit, at, just above and far above it.

use bytes::Bytes;
use lua::{Edition, Engine, Exceeded, Host};
use sessions::Reply;

use crate::{EDITIONS, Echo, fails_with, measure, run, run_in, with_arguments};

/// With `--release -- --nocapture`, this shows whether steps are still a fair measure of time.
#[test]
#[expect(clippy::disallowed_methods, reason = "the time is only printed")]
fn endless_scripts_end() {
    let mut engine = Engine::new(Edition::Second);
    for script in [include_str!("endless.txt"), include_str!("endless-second.txt")].concat().lines()
    {
        let times = (0..3).map(|_| {
            let start = std::time::Instant::now();
            assert!(
                matches!(measure(&mut engine, script).0, Err(_) | Ok(Reply::Error(_))),
                "{script}"
            );
            start.elapsed().as_micros()
        });
        println!("{:6} µs  {script}", times.min().unwrap());
    }
}

#[test]
fn a_run_can_end_at_any_step() {
    let script = "collectgarbage() return {pcall(cjson.encode, {redis.call('echo', 1)})}";
    for edition in EDITIONS {
        let mut engine = Engine::new(edition);
        let (reply, needed) = measure(&mut engine, script);
        let mut attempt = |source: &str, mut steps: u32| {
            let words: [Bytes; 1] = ["a".into()];
            (engine.run(source.as_bytes(), &words, &words, 1, &mut steps, &mut Echo), steps)
        };
        for steps in 0..needed {
            assert_eq!(attempt(script, steps), (Err(Exceeded::STEPS), 0));
        }
        assert_eq!(attempt(script, needed), (reply, 0));
        let left = u32::MAX - edition.steps_max();
        assert_eq!(attempt("while 1 do end", u32::MAX), (Err(Exceeded::STEPS), left));
    }
}

#[test]
fn memory_is_limited_in_the_first_edition() {
    let memory = Edition::First.memory();
    let script = "return collectgarbage('count') * 1024";
    let used = |size: usize| with_arguments(Edition::First, script, &[vec![1; size].into()]);
    let Ok(Reply::Integer(base)) = used(7) else { panic!("it runs") };
    let room = memory.bytes - base as usize + 7;
    assert_eq!(used(room), Ok(Reply::count(memory.bytes)));
    assert_eq!(used(room + 1), Err(memory.exceeded));
    assert_eq!(used(room * 20), Err(memory.exceeded));
}

#[test]
fn memory_is_limited_in_the_second_edition() {
    let memory = Edition::Second.memory();
    let take =
        |size: usize| with_arguments(Edition::Second, "return #ARGV[1]", &[vec![1; size].into()]);
    let room = memory.bytes - 40 * 1024;
    assert_eq!(take(room), Ok(Reply::count(room)));
    assert_eq!(take(memory.bytes), Err(memory.exceeded));
    assert_eq!(take(memory.bytes * 20), Err(memory.exceeded));
    assert_eq!(
        run(&format!("return #('x'):rep(1024):rep({})", 1400)),
        Ok(Reply::count(1400 << 10))
    );
    assert_eq!(run("local t while true do t = {t} end"), Err(memory.exceeded));
}

#[test]
fn arguments_are_limited_by_memory_alone() {
    let numbers: Vec<Bytes> = (0..15_000).map(|number| number.to_string().into()).collect();
    assert_eq!(with_arguments(Edition::Second, "return #ARGV", &numbers), Ok(Reply::count(15_000)));
    for edition in EDITIONS {
        assert!(with_arguments(edition, "", &vec![Bytes::new(); 1_000_000]).is_err());
    }
}

#[test]
fn pcall_catches_no_limit() {
    for edition in EDITIONS {
        let call = |name| run_in(edition, &format!("pcall(redis.pcall, '{name}')"));
        assert_eq!(call("refused"), Err(Exceeded("ERR refused")));
        assert_eq!(call("costly"), Err(Exceeded::STEPS));
        assert_eq!(call("large"), Err(edition.memory().exceeded));
        assert_eq!(call("long"), Err(edition.memory().exceeded));
    }
}

#[test]
fn commands_and_replies_are_limited() {
    for edition in EDITIONS {
        let message = edition.message();
        for script in ["return ARGV[1]", "redis.call(ARGV[1]) redis.call(ARGV[1])"] {
            let limit =
                |size: usize| with_arguments(edition, script, &[vec![1; size].into()]).err();
            assert_eq!(limit(message.bytes - 64), None);
            assert_eq!(limit(message.bytes - 63), Some(message.exceeded));
        }
        let far = "local s, t = ('x'):rep(50000), {} for i = 1, 5000 do t[i] = s end";
        assert_eq!(run_in(edition, &format!("{far} return t")), Err(message.exceeded));
        assert_eq!(run_in(edition, &format!("{far} redis.call(unpack(t))")), Err(message.exceeded));
    }
    let nested = |depth: u32| run(&format!("local t for i = 1, {depth} do t = {{t}} end return t"));
    assert!(matches!(nested(32), Ok(Reply::Array(_))));
    assert_eq!(nested(33), Err(Exceeded::DEPTH));
    assert_eq!(run("local t = {} t.map = {t} return t"), Err(Exceeded::DEPTH));
}

#[test]
fn messages_must_fit_the_room_of_the_host() {
    /// Loses 100 bytes of room with each command.
    struct Shrinking(usize);
    impl Host for Shrinking {
        fn call(&mut self, _: &[Bytes], _: u32) -> Result<(Reply, u32), Exceeded> {
            self.0 -= 100;
            Ok((Reply::Ok, 0))
        }
        fn room_bytes(&self) -> usize {
            self.0
        }
    }
    let mut engine = Engine::new(Edition::Second);
    let script = b"redis.call('a') return 'b'";
    let mut within = |room| engine.run(script, &[], &[], 0, &mut 10_000, &mut Shrinking(room));
    assert_eq!(within(165), Ok(Reply::text("b")));
    assert_eq!([within(164), within(64)], [Err(Exceeded::ROOM), Err(Exceeded::ROOM)]);
}

#[test]
fn the_source_is_limited() {
    for edition in EDITIONS {
        let limit = edition.source();
        let check = |source: &str| Engine::new(edition).check(source.as_bytes(), u32::MAX);
        let longest = "redis.call('set', KEYS[1], 100) ".repeat(limit.bytes / 32);
        assert_eq!((longest.len(), check(&longest)), (limit.bytes, Ok(())));
        assert_eq!(check(&format!("{longest} ")), Err(Reply::error(limit.exceeded.0)));
        assert_eq!(run_in(edition, &longest.repeat(100)), Err(limit.exceeded));
        assert_eq!(check("return (").err(), run("return (").ok());
        let quadratic = format!("return {} 1", "a or ".repeat(3000));
        assert_eq!(check(&quadratic), Err(Reply::error(Exceeded::STEPS.0)));
    }
}

/// Each of these is aborted in the first edition.
#[test]
fn ordinary_work_fits() {
    let item =
        r#"{"id":1234,"name":"an item of the cart","price":19.99,"tags":["a","b"],"gift":false}"#;
    let json = format!("[{}]", [item; 800].join(","));
    assert!(json.len() > 64 * 1024);
    let messages = (0..2_500).map(|id| format!("{:x<200}{id:08}{:y<200}", "", "").into());
    let cases: [(&str, Vec<Bytes>, usize); 5] = [
        ("return #cjson.encode(cjson.decode(ARGV[1]))", vec![json.clone().into()], json.len()),
        ("local s = '' for i = 1, 7000 do s = s .. 'x' end return #s", vec![], 7_000),
        (
            "local s = '' for i = 1, 1000 do s = s .. ARGV[1] end return #s",
            vec![item.into()],
            1_000 * item.len(),
        ),
        (
            "local t = {} for i = 1, 3000 do t[i] = i * 7919 % 5003 end table.sort(t) return #t",
            vec![],
            3_000,
        ),
        ("return #ARGV", messages.collect(), 2_500),
    ];
    for (script, arguments, result) in cases {
        let [first, second] = EDITIONS.map(|it| with_arguments(it, script, &arguments));
        assert_eq!((first.is_ok(), second), (false, Ok(Reply::count(result))), "{script}");
    }
}

#[test]
fn nesting_is_limited() {
    for (script, most, error) in [
        ("assert(loadstring(('do '):rep(@) .. ('end '):rep(@)))", 78, "syntax levels"),
        ("string.find('', ('a*'):rep(@))", 99, "too complex"),
        ("cjson.decode(('['):rep(@) .. (']'):rep(@))", 100, "too many nested"),
        ("local t for i = 1, @ do t = {t} end cjson.encode(t)", 100, "excessive nesting"),
        ("cmsgpack.unpack(('\\145'):rep(@) .. 'x')", 100, "Too many nested"),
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
            "cmsgpack.unpack(('\\145'):rep(200))",
            "local t = {} t[1] = t cmsgpack.pack(t)",
            "collectgarbage()",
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
