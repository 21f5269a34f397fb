//! Command lines, and what they are parsed to.

use super::*;

fn parsed(line: &str) -> Result<String, String> {
    let words: Vec<_> = line.split(' ').map(OsString::from).collect();
    parse(&words).map(|invocation| format!("{invocation:?}")).map_err(|error| error.0)
}

/// Each line comes with the parts, separated by `..`, that its debug output has in this order.
fn assert_parsed(cases: &[(&str, &str)]) {
    for (line, expected) in cases {
        let found = parsed(line).expect(line);
        let rest =
            expected.split(" .. ").try_fold(&*found, |rest, part| Some(rest.split_once(part)?.1));
        assert!(rest.is_some(), "{line}: {found}");
    }
}

#[test]
fn the_grammar_is_consistent() {
    grammar(script::call).debug_assert();
}

#[test]
fn commands_and_their_options() {
    assert_parsed(&[
        ("up --nodes 5 --net socket --machine microvm", "nodes: Some(5) .. Socket .. Microvm"),
        ("up --switch ovs --ring-size 1024", "Ovs .. ring_size: Some(1024), is_packed: None"),
        ("up --packed --reads lease", "Some(Lease) .. is_packed: Some(true)"),
        ("up --services bft --accel tcg", "Some(Bft) .. Some(Tcg)"),
        ("up --nodes 1 --nodes=2 --append -x", "nodes: Some(2) .. append: Some(\"-x\")"),
        ("export libvirt a --mtu 8KiB", "mtu: Some(8192)"),
        ("partition 1,2|3", "groups: \"1,2|3\""),
        ("link 1 2 --drop 5% --delay 20", "drop: 50, delay: 20"),
        ("remove 4 --keep-disk", "keeps_disk: true"),
        ("remove 2 --force", "abandons_ledger: false .. wait_s: 60, is_forced: true"),
        ("status --check", "is_json: false, check: true"),
        ("add --json --json", "Add .. is_json: true"),
        ("logs 2 -f", "Node(\"2\"), follow: true"),
        ("logs web/2 --follow", "web .. number: Some(2) .. follow: true"),
        ("logs web --previous", "previous: true"),
        ("restart web/2 --json", "Restart .. Some(2) .. is_json: true"),
        ("scale web 0", "Scale .. replicas: 0"),
        ("backup --verify a", "path: \"/ .. verify: true"),
        ("restore a --verify --json", "path: \"/ .. verify: true, key: None, is_json: true"),
        ("restore a --nodes 5 --memory 128", "nodes: Some(5) .. memory_mib: Some(128)"),
        ("recover --disk a --disk b --output c", "from: None .. output: Some(\"/ .. disks: [\"/"),
        (
            "recover --from 3 --into b --dry-run",
            "Some(\"3\"), into: Some(\"b\") .. is_dry_run: true",
        ),
        ("migrate web/2 --to 3", "Some(2) }, to: Some(\"3\"), is_dry_run: false"),
        ("drain 2 --wait 0 --json", "\"2\", wait_s: Some(0), undo: false .. is_json: true"),
        ("apply a --dry-run --timeout 300", "is_dry_run: true .. Some(300)"),
        ("apply a --timeout 5m", "Some(300)"),
        ("drain 2 --wait 1m30s", "wait_s: Some(90)"),
        ("link 1 2 --delay 1.5s --jitter 20", "delay: 1500, jitter: 20"),
        ("up --memory 1Gi --disk-size 64", "memory_mib: Some(1024), disk_mib: Some(64)"),
        ("get -o yaml", "Yaml"),
        ("get", "Toml"),
        ("get -o toml", "Toml"),
        ("get --json --output=toml", "Toml"),
        ("get -ojson", "Json"),
        ("get --json", "Json"),
        ("expose db 5432", "Expose .. db .. port: 5432"),
        ("unexpose 5432", "Unexpose .. port: 5432"),
        ("exposed --json", "Exposed .. is_json: true"),
    ]);
}

#[test]
fn options_may_stand_before_or_after_the_command() {
    assert_parsed(&[
        ("--port-base 7300 --packed up --nodes 2", "nodes: Some(2) .. port_base: Some(7300)"),
        ("--switch ovs --append up up", "Ovs .. append: Some(\"up\")"),
        ("-f logs 2", "follow: true"),
        ("-o json get", "Json"),
        ("--prune apply - --json", "\"-\", is_dry_run: false, prunes: true .. is_json: true"),
        ("--name east run a.wasm --name web", "cluster: Some(\"east\") .. name: Some( .. web"),
        ("--name a --state /a list --name b --state /b", "Some(\"b\"), state: Some(\"/b\")"),
        ("--name help down", "Some(\"help\") .. Down"),
        ("--name a", "Print .. Clusters:"),
        ("help down", "Print .. --wipe"),
        ("kill -V", "Print(\"coterie "),
    ]);
}

#[test]
fn errors_say_what_to_do() {
    for (line, expected) in [
        ("--port-base 7300 down", "is an option of 'up', 'export', 'restore', 'recover'"),
        ("--wipe", "--wipe is an option of 'down'"),
        ("sh 1", " sh <NODE> <COMMAND>"),
        ("capture 1 a b", "unexpected argument 'b'"),
        ("staus", "'status'"),
        ("up --net tin-cans", "switch, socket, bridge, ovs"),
    ] {
        let error = parsed(line).expect_err(line);
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn mistakes_are_usage_errors() {
    let mistakes: &[(&str, &[&str])] = &[
        ("dance", &[""]),
        ("up", &["--clients pigeons", "--nodes many", "--reads minds", "--services tea"]),
        ("up", &["--accel now", "--ring-size 65536", "--wipe", "--verify", "--host a=192.0.2.1"]),
        ("down", &["--config images/bft.toml", "--nodes 3", "--state="]),
        ("status", &["extra"]),
        ("add", &["4"]),
        ("remove", &["", "4 --json"]),
        ("upgrade", &["--hold --rollback"]),
        ("export", &["", "libvirt", "docker a", "libvirt -"]),
        ("export libvirt a", &["--host b", "--mtu 65536", "--client-net 192.0.2.1", "--wipe"]),
        ("backup", &["", "a --nodes 3"]),
        (
            "recover",
            &["", "3", "--into a --dry-run", "--from 1 --into a --output b", "--from 1 --keys a"],
        ),
        ("kill", &["", "1 2"]),
        ("logs", &["1 -x", "web/x"]),
        ("link", &["1", "1 2 --drop 2"]),
        ("capture", &["1", "1 a --stop"]),
        ("allow", &["", "0"]),
        ("deny", &["65536"]),
        ("allowed", &["80"]),
        ("apply", &["", "a -o json", "a --timeout 0", "a --timeout 301"]),
        ("get", &["-o xml", "--prune", "--timeout 1"]),
        ("expose", &["db", "db 0", "a/b 1"]),
        ("unexpose", &["db"]),
        ("run a.wasm", &["--env A", "--nodes 2", "--gpus -1", "--label zone"]),
        ("snapshot", &["web/0", "web --output -", "web --files a"]),
        ("migrate", &["web/0", "web --undo"]),
        ("drain", &["", "1 --wait soon", "1 --force"]),
        ("run a.wasm", &["--cpu 0.5", "--port 1 --no-port", "--deadline 1us"]),
        ("restart", &["", "web/0"]),
        ("scale", &["web", "web -1", "web 65536"]),
        ("rm", &["../x"]),
        ("ps", &["--cpu 1"]),
    ];
    for (command, cases) in mistakes {
        for line in cases.iter().map(|arguments| format!("{command} {arguments}")) {
            parsed(line.trim_end()).expect_err(&line);
        }
    }
}
