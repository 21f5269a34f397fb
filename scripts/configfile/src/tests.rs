//! Tests of the three syntaxes, and of what editors and people do to them.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use super::from_yaml::COPIES_MAX_BYTES;
use super::tree::{DEPTH_MAX, Entry};
use super::*;

#[derive(PartialEq, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Item {
    wait_ms: Option<u32>,
    memory: u32,
    on: bool,
    mode: Option<Mode>,
    labels: BTreeMap<String, String>,
    named: BTreeMap<String, Item>,
    list: Vec<Item>,
}

#[derive(PartialEq, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Mode {
    InTurn,
    ByName(String),
}

const TOML: &str = "# a: b\nwait-ms = '1m30s'\nmemory = '1Gi'\non = true\nmode = 'in-turn'\n\
    labels = { a-b = '1.10', a_b = 'no', wait_ms = '5s', '7' = '😀' }\n\
    [named.a]\n[[named.'a.b'.list]]\nmode.by-name = '007'\nmemory = 1_000\n";
const YAML: &str = "# a = b\nwait-ms: 1m30s\nmemory: 1Gi\non: yes\nmode: in-turn\n\
    labels: { a-b: 1.10, a_b: no, wait_ms: 5s, 7: 😀 }\n\
    named:\n  a:\n  a.b:\n    list:\n    - mode: { by-name: 007 }\n      memory: 1_000\n";
const JSON: &str = r#"{"wait_ms": 90000, "memory": 1024, "on": true, "mode": "in_turn",
    "labels": {"a-b": "1.10", "a_b": "no", "wait_ms": "5s", "7": "\ud83d\ude00"},
    "named": {"a": {"mode": null}, "a.b": {"list": [
        {"mode": {"by_name": "007"}, "memory": 1000}]}}}"#;

fn read(bytes: impl AsRef<[u8]>) -> anyhow::Result<Document> {
    Document::read_from("a", &mut bytes.as_ref())
}

fn parse(bytes: impl AsRef<[u8]>) -> anyhow::Result<Item> {
    Ok(read(bytes)?.parse(&[("memory", Unit::MIB)])?)
}

#[test]
fn every_syntax_and_encoding_says_the_same() {
    let expected: Item = serde_json::from_str(JSON).unwrap();
    for text in [TOML, YAML, JSON] {
        let windows = format!("\u{feff}{}\x1a", text.replace('\n', "\r\n"));
        for text in [text, &windows, &text.replace('\n', "\r")] {
            assert_eq!(parse(text).unwrap(), expected, "{text}");
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                assert_eq!(
                    parse(Vec::from_iter(text.encode_utf16().flat_map(order))).unwrap(),
                    expected
                );
            }
        }
    }
    assert!(Document::read_from("a.YML", &mut &b"{on: yes}"[..]).is_ok());
}

#[test]
fn anchors_are_expanded_and_documents_joined() {
    let yaml = "x-a: &a { memory: 1, wait_ms: &wait 2s }\nx-b: &b { memory: 2, on: true }\n\
        named:\n  a: { wait_ms: 3, <<: [*a, *b] }\n  b: { <<: *b, wait_ms: *wait }\n\
        ---\n---\nnamed:\n---\n\u{feff}named: { c: { labels: { '<<': !!str null } } }\n...\n";
    let toml = "[named]\na = { memory = 1, wait_ms = 3, on = true }\n\
        b = { memory = 2, wait_ms = 2000, on = true }\nc.labels.'<<' = 'null'";
    assert_eq!(parse(yaml).unwrap(), parse(toml).unwrap());
    for blank in ["", "\u{feff}", "---\n# nothing\n---\n", "x-a: 1", "{}"] {
        assert!(read(blank).unwrap().is_blank(), "{blank}");
    }
}

#[test]
fn errors_name_the_line_the_field_and_the_remedy() {
    for (text, line, part) in [
        ("list:\n- {}\n- wait-ms: 1us", 3, "whole number of milliseconds (in list[1].wait-ms)"),
        ("{\"list\": [\n{},\n5\n]}", 3, "(in list[1])"),
        ("\nmemory = '1GB'", 2, "whole number of MiB"),
        ("memory = -1", 1, "invalid type: `-1`"),
        ("wait_ms: 50d", 1, "4320000000"),
        ("wait_ms = 1\nwait-ms = 1", 2, "`wait-ms` appears twice"),
        ("\nwait: 5s", 2, "did you mean `wait_ms`?"),
        ("wait_ms = 5s", 1, "unit in quotes"),
        ("mode = “in_turn”", 1, "curly"),
        ("named:\n\u{a0}\u{a0}a: {}", 2, "invisible"),
        ("named:\n\ta: {}", 2, "indent with spaces"),
        ("[[named.shop.example.com.list]]", 1, "dots are part of a name"),
        ("labels = { app.version = '1' }", 1, "dots are part of a name"),
        ("[named.*.example.com]", 1, "wildcard in quotes"),
        ("named:\n  *.example.com:\n", 2, "wildcard in quotes"),
        ("named: {}\nnamed: {}", 2, "duplicate key `named`"),
        ("on: yes\n---\non: no", 3, "duplicate key `on`"),
        ("named: { a: }\n---\nnamed: { a: }", 3, "duplicate key `a`"),
        ("{\"labels\": {\"a\": \"\",\n\"a\": \"\"}}", 2, "duplicate key `a`"),
        ("{}\n{}", 2, "malformed JSON"),
        ("labels:\n  a:\n", 2, "no value"),
        ("list:\n- ~", 2, "is empty"),
        ("labels: { a: !env A }", 1, "unknown tag !env"),
        ("labels: {{ a }}", 1, "a key must be a text"),
        ("list: &a [*a]", 1, "its own anchor"),
        ("on: yes\nmemory:\u{a0}1\n\nlist: []", 2, "invisible"),
        ("on: yes\nmemory:1", 2, "key"),
        ("```yaml\non: yes\n```", 1, "Markdown"),
        ("// a\n{}", 1, "no comments"),
        ("<<: 1", 1, "key: value"),
        ("on: yes\n\0memory: 1", 2, "UTF-8"),
    ] {
        let error = parse(text).expect_err(text).to_string();
        assert!(
            error.starts_with(&format!("a:{line}: ")) && error.contains(part),
            "{text}: {error}"
        );
    }
}

#[test]
fn fields_are_located() {
    let paths = ["wait_ms", "named.a.b.list[0].memory", "named.a.on", "only words"];
    assert_eq!(paths.map(|path| read(YAML).unwrap().locate(path)), ["a:2", "a:12", "a:8", "a"]);
}

#[test]
fn depth_is_limited() {
    let nested = |depth, inner| format!("{}{inner}{}", "[".repeat(depth), "]".repeat(depth));
    for depth in [DEPTH_MAX, DEPTH_MAX + 1, 10_000] {
        let aliased = format!("a: &a {}\nb: {}", nested(20, ""), nested(depth - 20, "*a"));
        for text in
            [format!("a: {}", nested(depth, "")), format!("a = {}", nested(depth, "")), aliased]
        {
            assert_eq!(read(&text).is_ok(), depth == DEPTH_MAX, "{text}");
        }
    }
    assert!(read(format!("{{\"a\": {}}}", nested(10_000, ""))).is_err());
}

#[test]
fn aliases_are_limited() {
    let word = "w".repeat(COPIES_MAX_BYTES / 1_024 - size_of::<Entry>());
    let copies = |count: usize| format!("a: [&a {word}{}]", ", *a".repeat(count - 1));
    assert!(read(copies(1_024)).is_ok());
    let level = |n: usize| format!("k{n}: &a{} [{}]\n", n + 1, format!("*a{n}, ").repeat(9));
    for text in [copies(1_025), format!("k: &a0 w\n{}", String::from_iter((0..20).map(level)))] {
        assert!(read(text).unwrap_err().to_string().contains("aliases expand"));
    }
}

#[test]
fn written_yaml_reads_the_same() {
    for text in ["", "a:", "a: b", "a #b", "<<", "*.a", "null", "- a", " \"\\\n\u{85}é😀", "h:1"]
    {
        let value = json!({ "a": [{ text: text, "b": [[text, text], []] }, {}] });
        assert_eq!(read(to_yaml(&value)).unwrap().parse::<Value>(&[]).unwrap(), value);
    }
    let yaml = to_yaml(&json!({ "a": [{ "b": 1, "c": "1.10" }, "No", "/x"] }));
    assert_eq!(yaml, "a:\n  - b: 1\n    c: \"1.10\"\n  - \"No\"\n  - /x\n");
}

#[test]
fn only_similar_names_are_suggested() {
    let names = ["orders", "orders-v2", "web", "payments-api"];
    let found = ["oders", "order-v2", "wbe", "payments", "db"].map(|it| nearest(it, &names));
    assert_eq!(found, [Some(names[0]), Some(names[1]), Some(names[2]), Some(names[3]), None]);
}
