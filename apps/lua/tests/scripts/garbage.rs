//! The collector and the heap of the second edition.

use lua::{Edition, Engine};
use sessions::Reply;

use crate::redis::compare;
use crate::{measure, run};

#[test]
fn garbage_does_not_count() {
    for garbage in [
        "local t = {s .. i}",
        "local t = {a = s .. i} t.t = t",
        "local u = s .. i local f = function() return u end",
        "loadstring('return ' .. i)() local u = s .. i",
        "table.concat({s, i})",
        "cmsgpack.unpack(cmsgpack.pack(s, i))",
        // These fail while they build a text.
        "pcall(cmsgpack.unpack, cmsgpack.pack(s, i) .. '\\193')",
        "pcall(table.concat, {s, {}})",
        "xpcall(function() struct.pack('si', s) end, function() return s .. i end)",
        "pcall(string.gsub, 'ab', '.', function(c) assert(c == 'a') return s end)",
    ] {
        let script = format!(
            "local s = ('x'):rep(100):rep(200) collectgarbage() local before = collectgarbage('count')
             for i = 1, 250 do {garbage} end collectgarbage() return collectgarbage('count') - before < 4"
        );
        assert_eq!(run(&script), Ok(Reply::Integer(1)), "{garbage}");
    }
}

#[test]
fn decoding_json_leaves_no_draft_behind() {
    let script = "local s = cjson.encode(('x'):rep(5000)) collectgarbage()
        local before = collectgarbage('count')
        for i = 1, 50 do cjson.decode(s) pcall(cjson.decode, s .. '!') end
        collectgarbage() return collectgarbage('count') - before < 4";
    assert_eq!(run(script), Ok(Reply::Integer(1)));
}

#[test]
fn freed_blocks_merge_into_room_for_a_long_string() {
    let script = "local s, t = ('x'):rep(1000), {} for i = 1, 8000 do t[i] = {i} end t = nil
        return #s:rep(1200)";
    assert_eq!(run(script), Ok(Reply::Integer(1_200_000)));
}

#[test]
fn the_libraries_stay_read_only_and_new_tables_writable() {
    let script = "for i = 1, 9000 do local t = {} t.a = i end collectgarbage()
        return {pcall(rawset, string, 'a', 1) or 0, pcall(rawset, {}, 'a', 1) or 0}";
    assert_eq!(run(script), Ok(Reply::Array(vec![Reply::Integer(0), Reply::Integer(1)])));
}

/// Replaces values of all kinds and sizes at random, and sums up what is left.
fn churn(seed: usize) -> String {
    format!(
        "math.randomseed({seed})
        local random, kept, sums = math.random, {{}}, {{}}
        local function text() return (random(1e6) .. ('-'):rep(50)):rep(2 ^ random(0, 8)) end
        local makers = {{
            text,
            function(old) return type(old) == 'string' and old:sub(random(40)) .. random(99) or 'a' end,
            function() local t = {{}} for i = 1, random(60) do t[i] = i end return t end,
            function(old) return {{type(old) ~= 'function' and old or 1, text()}} end,
            function() local s = text() return function() return s end end,
            function() return (('abc'):gsub('.', function()
                pcall(table.concat, {{text(), {{}}}}) return text() end)) end,
            function() return cmsgpack.unpack(cmsgpack.pack({{text(), {{k = text()}}}})) end,
            function() return loadstring('return [[' .. random(1e9) .. ']]') end,
        }}
        for i = 1, 450 do
            local at = random(50)
            kept[at] = makers[random(#makers)](kept[at])
            if random(100) == 1 then collectgarbage() end
        end
        for at = 1, 50 do
            local value = kept[at]
            sums[at] = redis.sha1hex(cmsgpack.pack(type(value) == 'function' and value() or value))
        end
        return sums"
    )
}

#[test]
fn live_values_survive_as_in_redis() {
    compare(Edition::Second, (0..300).map(churn));
}

#[test]
fn collections_do_not_depend_on_what_the_arena_held_before() {
    let script = "local weak, r = setmetatable({}, {__mode = 'kv'}), {}
        for i = 1, 6000 do
            weak[{}] = i
            if i % 500 == 0 then
                r[#r + 1] = {tostring({}), collectgarbage('count') * 1024, select(2, next(weak))} end
        end return r";
    let fresh = measure(&mut Engine::new(Edition::Second), script);
    assert!(matches!(fresh.0, Ok(Reply::Array(_))), "{fresh:?}");
    let mut engine = Engine::new(Edition::Second);
    for seed in 0..20 {
        let _ = measure(&mut engine, &churn(seed));
        assert_eq!(measure(&mut engine, script), fresh);
    }
}
