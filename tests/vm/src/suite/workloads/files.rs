//! An application in one file, and the notations that people bring from other systems.

use std::fs;

use anyhow::{Result, ensure};
use harness::{Cluster, wait};

use super::expect_answer;
use crate::suite::migration::WITHIN;
use crate::suite::{WORKER, World, require_guests};

const APPLICATION: &str = r#"
[images.shop]
file = "hello_world.wasm"

[groups.apart]
rule = "spread"

[containers.shop]
image = "shop"
environment = { VERSION = "1" }
resources = { memory_bytes = "2Mi", cpu_millis = "100m" }
placement = { groups = ["apart"] }
"#;

/// `apply` creates and updates, accepts what `get` prints, and prunes only the tables that the file has.
pub fn are_applied(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&["--nodes", "1"])?;
    let [program, file] =
        ["hello_world.wasm", "shop.toml"].map(|name| world.folder.join(name).display().to_string());
    fs::copy(WORKER, &program)?;
    let apply = |text: &str, options: &[&str], expected: &[&str]| {
        fs::write(&file, text)?;
        cluster.prints(&[&["apply", &file], options].concat(), expected)
    };

    let created = ["create image shop", "create group apart", "create container shop"];
    apply(APPLICATION, &["--dry-run"], &created)?;
    apply(APPLICATION, &[], &created)?;
    expect_answer(cluster, "shop", "/", "1")?;
    apply(APPLICATION, &["--prune"], &["nothing to change"])?;
    let second = APPLICATION.replace(r#""1""#, r#""2""#);
    apply(&second, &[], &["update container shop", "environment.VERSION"])?;
    expect_answer(cluster, "shop", "/", "2")?;

    run_beside(cluster, &program)?;
    apply(&cluster.run(&["get"])?, &["--prune"], &["nothing to change"])?;
    apply("[services.other]\n", &["--prune"], &["applied 1 change"])?;
    expect_answer(cluster, "hello-world", "/count", "1")?;

    let deleted =
        ["delete container hello-world", "delete container copy", "delete image hello-world"];
    apply(&second, &["--prune"], &deleted)?;
    wait::until("they are gone", WITHIN, || Ok(cluster.running(1)?.len() == 1))?;
    expect_answer(cluster, "shop", "/", "2")?;
    apply(&(second + &route_to("shop")), &[], &["create route front"])?;
    replace(cluster, &file)
}

fn route_to(service: &str) -> String {
    format!("[[routes.front.rules]]\nbackends = [{{ service = '{service}' }}]\n")
}

/// Only a container that serves takes the place of `shop`, however often the file is applied.
fn replace(cluster: &Cluster, file: &str) -> Result<()> {
    let write = |name: &str, settings: &str| {
        let route = route_to(name);
        fs::write(file, format!("[containers.{name}]\nimage = 'shop'\n{settings}\n{route}"))
    };
    let prune = ["apply", file, "--prune"];
    for (mode, problem) in [("fail", "code 3"), ("hang", "no replica serves")] {
        write(mode, &format!("arguments = ['{mode}']\nupdate.deadline_ms = 3000"))?;
        for words in [&prune[..2], &prune[..2], &prune] {
            cluster.fails(words, &[problem, "no route has changed"])?;
            expect_answer(cluster, "front", "/", "2")?;
        }
    }
    write("next", "environment.VERSION = '3'")?;
    cluster.prints(&prune, &["delete container shop"])?;
    expect_answer(cluster, "front", "/", "3")
}

fn run_beside(cluster: &Cluster, program: &str) -> Result<()> {
    cluster.run(&["run", program, "--memory", "512Ki", "--cpu", "500m"])?;
    let resources = &cluster.json(1, "/v1/containers/hello-world")?["resources"];
    ensure!(
        resources["memory_bytes"] == 512 << 10 && resources["cpu_millis"] == 500,
        "{resources}"
    );
    cluster.run(&["run", "shop", "--name", "copy", "--env", "VERSION=3"])?;
    expect_answer(cluster, "copy", "/", "3")?;
    cluster.fails(
        &["run", "shop", "--name", "large", "--memory", "512Mi"],
        &["512.0 MiB", "--memory"],
    )?;
    cluster.run(&["rm", "large"]).map(drop)
}
