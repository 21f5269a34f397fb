//! Containers that run as machine code: they move, trap and stay apart like those that are interpreted.

use std::fs;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, wait};
use serde_json::json;

use super::{ensure_no_restart, worker};
use crate::suite::migration::{Stream, WITHIN, nodes_of};
use crate::suite::{World, require_guests};

/// What the log of a replica says when its sandbox has ended it.
const ENDED: &str = "trapped: internal error of the runtime";

/// What the server fills, and its memory, in KiB. The second has too little to spare for its own code.
const LARGE: [u64; 2] = [4_096, 6_144];
const TIGHT: [u64; 2] = [64, 192];

/// What a wrong compiler might emit. Any that did not end its program would let that run for ever.
const WRONG_CODE: [(&str, &str); 14] = [
    ("reads-the-node", "488b042500002000"),    // mov rax, [2 MiB]
    ("writes-the-heap", "4889042500000002"),   // mov [32 MiB], rax
    ("reads-a-neighbour", "498b8700001000"),   // mov rax, [r15 + 1 MiB], where `churn` has data
    ("writes-code", "c6050000000090"),         // mov byte [rip], 0x90
    ("runs-data", "41ffe7"),                   // jmp r15
    ("runs-the-node", "b800002000ffe0"),       // mov eax, 2 MiB; jmp rax
    ("loops", "ebfe"),                         // jmp $
    ("makes-fuel", "4981c600100000"),          // add r14, 4096
    ("clears-segments", "31c08ee08ee8fdebfe"), // xor eax, eax; mov fs, ax; mov gs, ax; std; jmp $
    ("masks-interrupts", "fa"),                // cli
    ("uses-a-port", "e6f4"),                   // out 0xf4, al
    ("raises-an-interrupt", "cdd0"),           // int 0xd0
    ("loses-its-stack", "31e450"),             // xor esp, esp; push rax
    ("steps-out", "8cd09c810c24000100009d8ed00f05"), // sets the trap flag; mov ss, ax; syscall
];

/// The fuel that the first replica of a container has used on a node, and the compiled part of it.
fn fuel(cluster: &Cluster, node: u16, name: &str) -> Result<[u64; 2]> {
    let sample =
        |metric| cluster.sample(node, &format!(r#"{metric}{{container="{name}",replica="1"}}"#));
    Ok([sample("coterie_container_fuel_total")?, sample("coterie_container_compiled_fuel_total")?])
}

/// Repeats some work until it is mostly compiled.
fn wait_until_compiled(
    cluster: &Cluster,
    node: u16,
    name: &str,
    mut work: impl FnMut() -> Result<()>,
) -> Result<()> {
    wait::until(&format!("{name} runs compiled on node {node}"), WITHIN, || {
        let before = fuel(cluster, node, name)?;
        work()?;
        let after = fuel(cluster, node, name)?;
        Ok(2 * (after[1] - before[1]) > after[0] - before[0])
    })
}

/// Starts `churn` as `web`, and returns a connection to it and its node once it is compiled.
fn start_compiled_server(
    cluster: &Cluster,
    [filled_kib, memory_kib]: [u64; 2],
) -> Result<(Stream, u16)> {
    cluster.run_guest("churn", "web", "--replicas 0")?;
    let arguments = [filled_kib.to_string(), "20".into()];
    let resources = json!({ "cpu_millis": 200, "memory_bytes": memory_kib << 10 });
    let mut web = json!({ "image": "web", "arguments": arguments, "resources": resources });
    web["resources"]["cpu_limit_millis"] = 0.into();
    cluster.put_container("web", &web)?;
    let (home, mut stream) = (nodes_of(cluster, 1, "web")?[0], Stream::open(cluster, 1, "web")?);
    wait_until_compiled(cluster, home, "web", || stream.ask_around(|| Ok(())))?;
    Ok((stream, home))
}

/// Runs a program in the text format once, with a further option.
fn run_text(cluster: &Cluster, name: &str, functions: &str, option: &str) -> Result<()> {
    let text = format!(r#"(module (memory (export "memory") 1) {functions})"#);
    let buffer = wast::parser::ParseBuffer::new(&text)?;
    let file = cluster.folder().join(format!("{name}.wasm"));
    fs::write(&file, wast::parser::parse::<wast::Wat<'_>>(&buffer)?.encode()?)?;
    let file = file.to_str().context("the path is no text")?;
    // It fails if the program has already trapped.
    cluster.attempt(&["run", file, "--no-port", "--restart", "never", option]).map(drop)
}

/// A compiled server moves to a node that only interprets, and back, in the middle of requests.
pub fn moves_and_traps(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&[])?;
    let (mut stream, home) = start_compiled_server(cluster, LARGE)?;
    ensure!(cluster.metric(home, "coterie_compiled_code_bytes")? > 0, "the code takes no memory");
    let away = home % 3 + 1;
    cluster.run(&["settings", "set", "--node", &away.to_string(), "compile=off"])?;
    ensure!(cluster.json(away, "/v1/schedule")?["compiler"] == "off", "the setting has no effect");
    wait::until("the node has its lease", WITHIN, || cluster.has_lease(away))?;
    stream = Stream::open(cluster, home, "web").and_then(|it| same_program(it, &stream))?;

    stream.ask_around(|| cluster.run(&["migrate", "web", "--to", &away.to_string()]))?;
    (0..5).try_for_each(|_| stream.ask_around(|| Ok(())))?;
    ensure!(fuel(cluster, away, "web")?[1] == 0, "node {away} has compiled it");
    stream.ask_around(|| cluster.run(&["migrate", "web", "--to", &home.to_string()]))?;
    wait_until_compiled(cluster, home, "web", || stream.ask_around(|| Ok(())))?;
    ensure_no_restart(cluster, "web")?;

    cluster.run(&["drain", &away.to_string()])?;
    stays_interpreted_if_told(cluster)?;
    run_text(
        cluster,
        "stray",
        r#"(func $read (param i32) (drop (i32.load (i32.shr_u (local.get 0) (i32.const 7)))))
        (func $scan (export "_start") (local i32)
            (loop (call $read (local.tee 0 (i32.add (local.get 0) (i32.const 1)))) (br 0)))"#,
        "--cpu-limit=0",
    )?;
    let trace = ["trapped: out of bounds memory access", "in read", "in scan"];
    wait::retry("the program traps", WITHIN, || cluster.prints(&["logs", "stray"], &trace))
}

fn same_program(new: Stream, old: &Stream) -> Result<Stream> {
    ensure!(new.instance() == old.instance(), "the server has restarted");
    Ok(new)
}

fn stays_interpreted_if_told(cluster: &Cluster) -> Result<()> {
    const HOT_FUEL: u64 = 20_000_000;
    cluster.run(&worker("plain", "--no-port --no-compile compute"))?;
    let node = nodes_of(cluster, 1, "plain")?[0];
    wait::until("the program is hot", WITHIN, || Ok(fuel(cluster, node, "plain")?[0] > HOT_FUEL))?;
    ensure!(fuel(cluster, node, "plain")?[1] == 0, "it was compiled");
    cluster.run(&["rm", "plain"]).map(drop)
}

/// New programs get the memory that compiled code has had, and the server that loses it goes on.
pub fn gives_way(world: &mut World) -> Result<()> {
    /// Four of these leave a node of 64 MiB no more than a load may need.
    const DATA_BYTES: usize = 950_000;
    require_guests()?;
    let cluster = &world.boot(&["--nodes", "1"])?;
    let (mut stream, _) = start_compiled_server(cluster, TIGHT)?;
    let names = ["a", "b", "c", "d"];
    for name in names {
        let data = name.repeat(DATA_BYTES);
        run_text(
            cluster,
            name,
            &format!(r#"(data "{data}") (func (export "_start") (loop (br 0)))"#),
            "--no-compile",
        )?;
        nodes_of(cluster, 1, name)?;
    }
    let bytes = cluster.metric(1, "coterie_compiled_code_bytes")?;
    ensure!(bytes == 0, "{bytes} bytes of code have stayed");
    names
        .into_iter()
        .try_for_each(|name| stream.ask_around(|| cluster.run(&["rm", name]).map(drop)))?;
    wait_until_compiled(cluster, 1, "web", || stream.ask_around(|| Ok(())))?;
    ensure_no_restart(cluster, "web")
}

/// Wrong machine code ends its own program, on the first processor and on a worker. The node and a compiled
/// neighbour go on.
pub fn wrong_code(world: &mut World) -> Result<()> {
    require_guests()?;
    // With leases, the watchdog shares the timer that ends loops.
    let leases = ["--reads=lease", "--append=coterie.clock=continuous"];
    for [first, second] in [["--cpus", "1"], ["--cpus", "2"], leases] {
        let cluster = &world.boot(&["--nodes", "1", "--adversary", first, second])?;
        let (mut stream, _) = start_compiled_server(cluster, LARGE)?;
        for (name, code) in WRONG_CODE {
            let program = format!(
                r#"(func (@name "machine-code:{code}")) (func (export "_start") (loop (call 0) (br 0)))"#
            );
            run_text(cluster, name, &program, "--cpu-limit=0")?;
            wait::until(&format!("{name} is ended"), WITHIN, || {
                stream.ask_around(|| Ok(cluster.run(&["logs", name])?.contains(ENDED)))
            })?;
            stream.ask_around(|| cluster.run(&["rm", name]))?;
        }
        wait_until_compiled(cluster, 1, "web", || stream.ask_around(|| Ok(())))?;
        ensure_no_restart(cluster, "web")?;
        cluster.run(&["down"])?;
    }
    Ok(())
}
