//! JavaScript programs use the store, their settings and the log through the standard interfaces.

use std::fs::{self, File};
use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Cluster, resp, threads, wait};
use serde_json::{Value, json};

use super::languages::{OUTPUT, TOOLCHAINS, install, section};
use super::{ensure_no_restart, expect_answer};
use crate::suite::migration::{WITHIN, nodes_of};
use crate::suite::{World, tutorial};

const PAGE: &str = "docs/use/interfaces.md";
const JCO: [&str; 2] = ["jco", "--version"];
/// The container of `tests/guests/javascript`.
const CHECKS: &str = "checks";

/// Builds the Hono program of `docs/examples/javascript/shop` with the commands of the manual, and returns
/// the path of the component. It needs nodes of 256 MiB.
pub fn build_shop() -> Result<String> {
    let prelude = install(JCO)?;
    // Another test may build it too, and may be uploading the result.
    let lock = File::create(format!("{OUTPUT}/shop.lock"))?;
    lock.lock()?;
    let recipe = section(PAGE, "Build the example")?;
    let commands: Vec<_> = recipe.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
    shell(&(prelude + &commands.join("\n")))?;
    let (built, copy) = (format!("{OUTPUT}/shop/shop.wasm"), format!("{OUTPUT}/shop.wasm"));
    fs::rename(built, &copy)?;
    Ok(copy)
}

/// Builds `tests/guests/javascript`, with the definitions that [`build_shop`] has put together.
fn build_checks() -> Result<String> {
    let folder = format!("{OUTPUT}/{CHECKS}");
    shell(&format!(
        "mkdir -p {folder}; cp -r {OUTPUT}/shop/wit {folder}; cp -r tests/guests/javascript/. {folder}
        {TOOLCHAINS} jco componentize {folder}/app.js --wit {folder}/wit/world.wit -o {folder}.wasm"
    ))?;
    Ok(format!("{folder}.wasm"))
}

fn shell(script: &str) -> Result<()> {
    let status = Command::new("bash").args(["-e", "-c", script]).status()?;
    ensure!(status.success(), "{status}: {script}");
    Ok(())
}

/// The example of the manual, and then all functions of both drafts, with the rights of a user.
pub fn work(world: &mut World) -> Result<()> {
    let shop = build_shop()?;
    let checks = build_checks()?;
    let cluster = &world.boot(&["--memory", "256", "--disk-size", "1024"])?;
    let commands = section(PAGE, "Run the example")?;
    tutorial::follow(
        world,
        cluster,
        "",
        &commands.replace("target/examples/shop/shop.wasm", &shop),
    )?;
    let reset = cluster.service(1, "shop").request("POST", "/reset", "")?.ok()?;
    ensure!(reset == "reset\n", "a reset answers {reset:?}");
    counts_once(cluster, "shop", "/", "visitors")?;
    cluster.run(&["rm", "shop"])?;

    let [token, files] = ["token", "user"].map(|it| world.folder.join(it).display().to_string());
    fs::write(&token, "sesame")?;
    cluster.run(&["secret", "set", "token", &token])?;
    cluster
        .run(&["user", "add", "app", "--keys", "app:*", "--keys", "many*", "--output", &files])?;
    let options = "--name checks --replicas 2 --user app --secret token --env MODE=test";
    cluster.run(&[&["run", &checks][..], &Vec::from_iter(options.split(' '))].concat())?;
    functions_answer(cluster)?;
    listings_are_paged(cluster)?;
    counts_once(cluster, CHECKS, "/add", "app:swapped")
}

fn ask(cluster: &Cluster, path: &str) -> Result<Value> {
    Ok(serde_json::from_str(&cluster.proxy(1, CHECKS, path)?.ok()?)?)
}

fn functions_answer(cluster: &Cluster) -> Result<()> {
    let basics = |missing| {
        json!(["odd", null, true, false, 42, [["x", "42"], missing], "other", ["../a b\0é"]])
    };
    for (path, expected) in [
        ("/draft", basics(json!(null))),
        ("/draft2", basics(json!(["none", null]))),
        ("/conflict", json!(["cas-failed", "other", "won"])),
        ("/config", json!(["sesame", null, [["MODE", "test"], ["token", "sesame"]]])),
        ("/foreign", json!({"tag": "access-denied"})),
        ("/large/1048576", json!(1 << 20)),
    ] {
        let found = ask(cluster, path)?;
        ensure!(found == expected, "{path} answers {found} instead of {expected}");
    }
    let refusal = ask(cluster, "/large/1048577")?;
    ensure!(refusal["tag"] == "other", "too large a value gives {refusal}");
    let stored = resp::get(&mut cluster.redis(2)?, "app:large")?.map(|value| value.len());
    ensure!(stored == Some(1 << 20), "the key has {stored:?} bytes");
    cluster.expect(&[3], "app:../a b\0é", "odd")
}

/// The bucket `many*` has 1,500 keys, and its name is no pattern.
fn listings_are_paged(cluster: &Cluster) -> Result<()> {
    let keys = (0..1_500).flat_map(|it| [format!("many*:{it}"), format!("many-more:{it}")]);
    let pairs: Vec<_> = keys.map(|key| (key, "")).collect();
    redis::cmd("MSET").arg(&pairs).exec(&mut cluster.redis(1)?)?;
    expect_answer(cluster, CHECKS, "/list", "[[1500,2],[1500,2]]")
}

/// Each request adds 1 to a key and answers with the sum, while clients compete and a replica migrates.
fn counts_once(cluster: &Cluster, name: &str, path: &str, key: &str) -> Result<()> {
    let homes = nodes_of(cluster, 1, name)?;
    let target = (1..=3).find(|node| !homes.contains(node)).unwrap_or(1).to_string();
    let client = |node, stop: &threads::Stop| {
        let mut sums = Vec::new();
        while !stop.is_set() {
            let answer = cluster.proxy(node, name, path)?.ok()?;
            sums.push(
                answer
                    .trim_start_matches(|it: char| !it.is_ascii_digit())
                    .trim()
                    .parse::<usize>()?,
            );
        }
        Ok(sums)
    };
    let count = || read_counter(cluster, key);
    let wait_for_more = || {
        let goal = count()? + 15;
        wait::until("the counter grows", WITHIN, || Ok(count()? >= goal))
    };
    let (_, sums) = threads::during([1, 2, 3, 1], client, || {
        wait_for_more()?;
        cluster.run(&["migrate", name, "--to", &target])?;
        wait_for_more()
    })?;
    let mut sums = sums.concat();
    sums.sort_unstable();
    println!("{} requests to '{name}' have counted", sums.len());
    ensure!(sums.iter().copied().eq(1..=count()?), "the sums are {sums:?}");
    ensure_no_restart(cluster, name)
}

fn read_counter(cluster: &Cluster, key: &str) -> Result<usize> {
    Ok(resp::get(&mut cluster.redis(1)?, key)?.map_or(Ok(0), |value| value.parse())?)
}
