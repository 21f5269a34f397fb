//! The checks of permissions, ports and disk space.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use api::description::{DISK_MIB_MIN, Description};
use api::folder::Folder;
use hostkit::script;
use launcher::creation::{NODES_DEFAULT, default_disk_mib, default_memory_mib};
use launcher::host::process::{self, Role};
use launcher::{disks, ports, state};
use nix::errno::Errno;
use nix::sys::statvfs::statvfs;
use nix::unistd::{AccessFlags, access};

use super::{Finding, Status, as_root, user};

/// The folder itself if it exists, or the one in which it would be created.
fn nearest(folder: &Path) -> &Path {
    folder.ancestors().find(|path| path.exists()).unwrap_or(folder)
}

pub(super) fn permissions(folder: &Folder) -> Finding {
    let path = nearest(folder.path());
    let state = folder.path().parent().unwrap_or(folder.path());
    let writable = access(path, AccessFlags::W_OK | AccessFlags::X_OK);
    let Err(error) = (if path.is_dir() { writable } else { Err(Errno::ENOTDIR) }) else {
        return Finding::new(Status::Ok, format!("{} is writable", path.display()));
    };
    let detail = format!("cannot write to {}: {}", path.display(), error.desc());
    let is_denied = error == Errno::EACCES;
    let fix = if is_denied && path == folder.path() && state::exists(folder) {
        format!("chown -R {} {}", user(), script::word(path))
    } else if is_denied && path == state && state.ends_with(script::PROGRAM) {
        format!("chown {} {}", user(), script::word(state))
    } else if is_denied && !state.exists() && access(path, AccessFlags::X_OK).is_ok() {
        format!("install -d -o {} {}", user(), script::word(state))
    } else {
        // Taking over a directory that is not ours alone could break other programs.
        return Finding::new(Status::Error, detail + "; choose another directory with --state DIR");
    };
    Finding::new(Status::Error, detail).with_fix(as_root(&fix))
}

pub(super) fn ports(folder: &Folder, known: Option<&Description>) -> Finding {
    let command = |words: &str| folder.command(words);
    let up = |nodes| {
        ports::suggest(folder.state_dir(), nodes)
            .map(|base| command(&format!("up --port-base {base}")))
    };
    let Some(known) = known else {
        return match ports::choose_within(folder.state_dir(), NODES_DEFAULT, Duration::ZERO) {
            Ok(base) => Finding::new(Status::Ok, format!("port base {base} is free")),
            Err(error) => {
                Finding { fix: up(NODES_DEFAULT), ..Finding::new(Status::Error, error.to_string()) }
            }
        };
    };
    let running = process::running(folder.path());
    let stopped = known.node_numbers().filter(|node| !running.contains_key(&Role::Node(*node)));
    let needed = stopped.flat_map(|node| ports::required_forwards(known.port_base, node));
    let taken = needed.map(|it| it.host_port).filter(|port| !ports::is_free(*port, Duration::ZERO));
    let taken: Vec<_> = taken.map(|port| port.to_string()).collect();
    if taken.is_empty() {
        return Finding::new(Status::Ok, format!("port base {} is available", known.port_base));
    }
    let up = up(known.nodes.last().copied().unwrap_or_default());
    let fix = up.map(|up| format!("{} && {up}", command("down")));
    Finding { fix, ..Finding::new(Status::Error, format!("in use: {}", taken.join(", "))) }
}

pub(super) fn disk(folder: &Folder, known: Option<&Description>) -> Finding {
    let directory =
        nearest(known.and_then(|known| known.disk_dir.as_deref()).unwrap_or(folder.path()));
    let free_mib = match statvfs(directory) {
        Ok(volume) => volume.blocks_available().saturating_mul(volume.fragment_size()) >> 20,
        Err(error) => {
            return Finding::new(Status::Error, format!("{}: {error}", directory.display()));
        }
    };
    let Some(known) = known else {
        let nodes = u64::from(NODES_DEFAULT);
        let size_mib = u64::from(default_disk_mib(default_memory_mib(NODES_DEFAULT)));
        let finding = judge_space(directory, free_mib, nodes * size_mib);
        let words = format!("up --disk-size {}", free_mib / nodes);
        return match finding.status {
            Status::Warning => finding.with_fix(folder.command(&words)),
            _ => finding,
        };
    };
    // Disks only take up the space that was written.
    let growth_mib = |node| {
        let file = folder.join(disks::file_of(known, node)).metadata();
        u64::from(known.disk_mib).saturating_sub(file.map_or(0, |file| (file.blocks() * 512) >> 20))
    };
    judge_space(directory, free_mib, known.node_numbers().map(growth_mib).sum())
}

fn judge_space(directory: &Path, free_mib: u64, growth_mib: u64) -> Finding {
    let directory = directory.display();
    let detail =
        format!("{free_mib} MiB free in {directory}; the disks can grow by {growth_mib} MiB");
    if free_mib >= growth_mib {
        return Finding::new(Status::Ok, detail);
    }
    let is_usable = free_mib >= u64::from(NODES_DEFAULT) * u64::from(DISK_MIB_MIN);
    let status = if is_usable { Status::Warning } else { Status::Error };
    Finding::new(status, format!("{detail}, so free {} MiB there", growth_mib - free_mib))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use hostkit::state_dir::StateDir;

    use super::*;

    #[test]
    fn little_space_is_a_warning_and_almost_none_an_error() {
        for (free_mib, status) in [
            (u64::MAX, Status::Ok),
            (768, Status::Ok),
            (767, Status::Warning),
            (48, Status::Warning),
            (47, Status::Error),
            (0, Status::Error),
        ] {
            assert_eq!(judge_space(Path::new("/"), free_mib, 768).status, status, "{free_mib}");
        }
    }

    #[test]
    fn a_port_of_a_stopped_node_must_be_free() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let known = Description { port_base: port - 1, ..Description::example("a") };
        let finding = ports(
            &Folder::within(&StateDir::default(), Path::new("/nowhere"), "a").unwrap(),
            Some(&known),
        );
        assert_eq!(finding.status, Status::Error);
        assert!(finding.detail.starts_with(&format!("in use: {port}")), "{finding:?}");
        assert!(finding.fix.unwrap().contains(" --name a up --port-base "));
    }

    #[test]
    fn a_file_is_no_state_directory() {
        let finding = permissions(
            &Folder::within(&StateDir::default(), Path::new("/dev/null/state"), "a").unwrap(),
        );
        assert_eq!((finding.status, &finding.fix), (Status::Error, &None));
        assert!(finding.detail.contains("/dev/null: Not a directory"), "{finding:?}");
    }
}
