//! The routes and the MTU that a DHCP server gives to running nodes.

use std::process::Command;

use anyhow::Result;
use harness::NODES;
use harness::{program, wait};

use super::World;
use super::guest::BOOTS_WITHIN;
use super::routed::found_with;
use super::site::Site;

/// Each renewal changes the way from node 2 to the laptop and to the other nodes.
pub fn renewals(world: &mut World) -> Result<()> {
    let site = found_with(world, &["--open"])?;
    let node = &site.guests[&2];

    // There is no route to the laptop, and the router must not take its place.
    site.set_options(&["tag:net2,121,10.0.0.0/8,10.2.0.1"])?;
    node.expect("a route to 10.0.0.0/8 via 10.2.0.1")?;
    let is_cut_off = || Ok(ask(&site).is_err());
    wait::until("the node has no route to the laptop", BOOTS_WITHIN, is_cut_off)?;

    // Neither the router nor the default route leads anywhere.
    site.set_options(&[
        "tag:net2,3,10.2.0.99",
        "tag:net2,121,0.0.0.0/0,10.2.0.98,10.0.0.0/8,10.2.0.1,198.51.100.0/24,10.2.0.1",
        "tag:net2,26,1300",
    ])?;
    node.expect("the address is 10.2.0.10/24,10.2.0.98")?;
    node.expect("DHCP gives the MTU 1300")?;
    site.await_health(&NODES)?;
    site.expect(&["sh", "2", "kv set way classless"], true, "")?;

    site.set_options(&["tag:net2,26,100"])?;
    node.expect("the MTU (option 26) is ignored")?;
    site.await_health(&NODES)?;
    ask(&site).map(drop)
}

/// Asks node 2 for its health, from the laptop.
fn ask(site: &Site) -> Result<String> {
    let url = format!("http://{}/healthz", site.address(2));
    site.on_laptop(|| program::run(Command::new("curl").args(["-sSm3", "--noproxy", "*", &url])))
}
