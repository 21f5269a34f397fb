//! Restored and recovered clusters that continue the ledger, checked by the example verifiers.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Cluster, program};

use super::World;
use super::audit::verdict;
use super::ledger_members::run_auditor;

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// What an auditor has kept from the first cluster.
struct Auditor {
    folder: PathBuf,
    /// The size of the proof in `earlier.json`.
    size: u64,
}

impl Auditor {
    /// Checks with these keys that a cluster extends the earlier proof. Returns what the verifier prints.
    fn follow(&self, cluster: &Cluster, keys: &Path, archives: &[&str]) -> Result<String> {
        let [proof, members, earlier] =
            ["proof", "members", "earlier"].map(|it| self.folder.join(it).with_extension("json"));
        fs::write(&proof, cluster.run(&[&["prove", &self.size.to_string()], archives].concat())?)?;
        fs::write(&members, cluster.json(1, "/v1/ledger/members")?.to_string())?;
        let mut command = Command::new("python3");
        command
            .arg("docs/examples/verify_proof.py")
            .args([keys, &proof])
            .arg("--members")
            .arg(members);
        Ok(program::text(&command.arg("--earlier").arg(earlier).output()?))
    }
}

fn append_up_to(cluster: &Cluster, last: u64) -> Result<()> {
    while cluster.append(1, "an entry")? < last {}
    Ok(())
}

/// A ledger with a change of its replicas is restored with its keys, pruned, and recovered without any keys.
pub fn continued(world: &mut World) -> Result<()> {
    let old = world.boot(&["--nodes", "2"])?;
    append_up_to(&old, 5)?;
    old.run(&["add"])?;
    run_auditor(&old, 3)?;
    let auditor = Auditor { folder: world.folder.clone(), size: old.append(1, "the receipt")? };
    let file = |name| text(&auditor.folder.join(name));
    fs::write(file("earlier.json"), old.run(&["prove", &auditor.size.to_string()])?)?;
    let first_keys = auditor.folder.join("first keys");
    fs::copy(old.folder().join("keys/public"), &first_keys)?;
    append_up_to(&old, 40)?;
    old.run(&["backup", &file("backup")])?;
    old.run(&["down"])?;

    let new = world.cluster()?;
    let base = new.port_base.to_string();
    let report =
        new.run_json(&["restore", &file("backup"), "--continue-ledger", "--port-base", &base])?;
    ensure!(
        report["warnings"] == serde_json::json!([]) && new.append(2, "the next one")? == 41,
        "{report}"
    );
    ensure!(new.json(3, &format!("/v1/ledger/{}", auditor.size))?["entry"] == "the receipt");
    let keys = new.folder().join("keys/public");
    for keys in [&first_keys, &keys] {
        let answer = auditor.follow(&new, keys, &[])?;
        ensure!(
            answer.starts_with("valid") && answer.contains("after entry 40: endorsed"),
            "{answer}"
        );
    }
    // It verifies each old entry, and expects what it has noted at the old cluster.
    fs::copy(old.folder().join("notes"), new.folder().join("notes"))?;
    new.run(&["add"])?;
    run_auditor(&new, 4)?;
    new.run(&["archive", &file("second"), "--prune", "--keep", "20"])?;
    let length = new.append(1, "before the disaster")?;
    recovered(&new, &auditor, &first_keys, length)
}

fn recovered(cluster: &Cluster, auditor: &Auditor, first_keys: &Path, length: u64) -> Result<()> {
    let file = |name| text(&auditor.folder.join(name));
    cluster.run(&["down"])?;
    (1..=4)
        .try_for_each(|node| fs::remove_file(cluster.folder().join(format!("keys/node-{node}"))))?;
    let report =
        cluster.run_json(&["recover", "--from", "1", "--nodes", "2", "--continue-ledger"])?;
    ensure!(report["warnings"].to_string().contains("only the new keys"), "{report}");
    ensure!(
        cluster.append(2, "after it")? == length + 1 && cluster.page(1, "/v1/ledger/3")?.0 == 410
    );
    cluster.run(&["archive", &file("third"), "--prune"])?;
    let archives = ["--archive", &file("second"), "--archive", &file("third")];
    let answer = auditor.follow(cluster, &cluster.folder().join("keys/public"), &archives)?;
    ensure!(
        answer.starts_with("valid")
            && answer.contains(&format!("after entry {length}: NOT endorsed")),
        "{answer}"
    );
    let answer = auditor.follow(cluster, first_keys, &archives)?;
    ensure!(answer.starts_with("NOT VALID") && answer.contains("not endorsed"), "{answer}");
    cluster.run(&["backup", &file("later backup")])?;
    cluster.run(&["down"])?;
    let found = verdict(cluster, 2, 0)?;
    ensure!(
        found["continues"][0]["is_endorsed"] == true
            && found["continues"][1]["is_endorsed"] == false,
        "{found}"
    );
    Ok(())
}
