//! Writes, parses, groups and sorts JSON records: allocation, strings and trees, as in a web service.

#![forbid(unsafe_code)]

use std::collections::BTreeMap;

use serde_json::{Value, json};

fn record(number: u64) -> Value {
    let hash = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20;
    json!({
        "id": number,
        "path": format!("/shop/{}/item-{:x}", hash % 37, hash % 4_099),
        "status": ([200, 200, 200, 404, 503][hash as usize % 5]),
        "tags": (0..hash % 4).map(|tag| format!("tag \"{tag}\"")).collect::<Vec<_>>(),
        "bytes": hash % 100_000,
    })
}

fn main() {
    let mut totals = BTreeMap::<String, u64>::new();
    for batch in 0..20 {
        let text = Value::from_iter((0..500).map(|index| record(batch * 500 + index))).to_string();
        let records: Vec<Value> = serde_json::from_str(&text).expect("it was just written");
        for record in records.iter().filter(|record| record["status"] == 200) {
            let path = record["path"].as_str().unwrap_or_default();
            *totals.entry(path.to_uppercase()).or_default() +=
                record["bytes"].as_u64().unwrap_or(0);
        }
    }
    let mut ranking: Vec<_> = totals.into_iter().collect();
    ranking.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
    println!("{} paths, led by {:?}", ranking.len(), &ranking[..3]);
}
