//! The guide "Ship an application" works, with servers on the loopback interface in place of public ones.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::outside::{self, Authority, Newest};
use harness::pebble::{Door, Pebble};
use harness::{Cluster, program, wait};

use super::interfaces::build_shop;
use crate::suite::{World, require, tutorial};

const PAGE: &str = "docs/use/ship.md";
/// The folder of the guide's files.
const FOLDER: &str = "target/examples";
const DIRECTORY: &str = "https://acme-v02.api.letsencrypt.org/directory";
const CERTIFICATE_SECONDS: u64 = 3_600;

/// Follows the guide, and then lets its job run on a schedule.
pub fn follows_the_guide(world: &mut World) -> Result<()> {
    let has_tools = ["clang", "pebble", "openssl"].into_iter().all(program::is_installed);
    require(has_tools, "clang, Pebble and OpenSSL: run scripts/setup --guests --clients")?;
    let folder = world.folder.display().to_string();
    fs::create_dir_all(format!("{folder}/shop"))?;
    fs::copy(build_shop()?, format!("{folder}/shop/shop.wasm"))?;

    let name_server = outside::start_name_server()?;
    let cluster = &world.boot(&["--memory", "256", "--dns", &name_server])?;
    let authority = Authority::create(&world.folder.join("authority"))?;
    authority.be_trusted_by(cluster)?;
    let port = cluster.allow(1)?;
    let _rates = authority.serve("rates.test", port, Newest::Tls13)?;
    let pebble = Pebble::start(cluster, &authority, &name_server, CERTIFICATE_SECONDS)?;
    let door = Door::of(cluster);

    let page = fs::read_to_string(PAGE).context(PAGE)?;
    let page = page
        .replace(DIRECTORY, &pebble.directory)
        .replace("rates.example.com", &format!("rates.test:{port}"))
        .replace("shop.example.com", "shop.test")
        .replace("front-door open", &format!("front-door open --expose {}", door.ports()))
        .replace(FOLDER, &folder);
    let file =
        page.split("```").find_map(|block| block.strip_prefix("toml\n")).context("no file")?;
    fs::write(format!("{folder}/shop/shop.toml"), file)?;
    let curl = door.curl(&pebble.root);
    let options = String::from_iter(curl.get_args().map(|it| format!(" '{}'", it.display())));
    tutorial::follow_verbatim(
        world,
        cluster,
        &format!("curl() {{ command curl{options} \"$@\"; }}\n"),
        &page,
    )?;

    let get = |path| program::run(door.curl(&pebble.root).arg(format!("https://shop.test{path}")));
    let rate = get("/rate")?;
    ensure!(rate.trim() == format!("rates.test TLSv1.3 rates.test:{port} /today"), "{rate}");
    cluster.run(&["run", "reset", "--user", "shop", "--schedule", "*/3 * * * * *"])?;
    wait::until("the job has reset the counter", Duration::from_secs(30), || {
        Ok(get("/")? == "Hello, visitor 1\n")
    })?;
    other_hosts_are_refused(cluster, &folder, &|| get("/rate"))
}

fn other_hosts_are_refused(
    cluster: &Cluster,
    folder: &str,
    get_rate: &dyn Fn() -> Result<String>,
) -> Result<()> {
    let path = format!("{folder}/shop/shop.toml");
    fs::write(&path, fs::read_to_string(&path)?.replace("[\"rates.", "[\"other."))?;
    cluster.run(&["apply", &path])?;
    let answer = get_rate()?;
    ensure!(
        answer == "Internal Server Error",
        "for a host that it does not list, the shop answers {answer}"
    );
    cluster.prints(&["logs", "shop", "--all"], &["add --allow-host rates.test:"])
}
