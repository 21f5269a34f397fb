//! The commands of the switch.

use std::path::Path;

use serde_json::Value;
use vswitch::control::{Request, execute};
use vswitch::port::PortKind;
use vswitch::switch::{Config, PortConfig, Switch};

pub(super) fn run(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut switch = switch_in(folder.path(), PortKind::Stream);
    for line in text.lines() {
        let request = serde_json::from_str::<Request>(line);
        if let Ok(request) = &request {
            let written = serde_json::to_string(request).expect("it has a form");
            assert_eq!(serde_json::from_str::<Request>(&written).ok().as_ref(), Some(request));
        }
        // What names a file would make or open it, wherever that is.
        if matches!(
            request,
            Ok(Request::AddPort { .. } | Request::Connect { .. } | Request::Capture { .. })
        ) {
            continue;
        }
        let before = names(&mut switch);
        let reply = execute(line, &mut switch);
        match reply["ok"] {
            Value::Bool(true) => assert!(request.is_ok(), "{line:?} is no command"),
            Value::Bool(false) => {
                assert!(reply["error"].as_str().is_some_and(|error| !error.is_empty()));
                assert_eq!(names(&mut switch), before, "what fails changes nothing");
            }
            _ => panic!("{reply} is no reply"),
        }
        assert!(!reply.to_string().contains('\n'), "a reply is a line");
    }
}

fn names(switch: &mut Switch) -> Vec<String> {
    switch.ports().map(|port| port.name.clone()).collect()
}

/// A switch with the ports `1`, `2` and `3`, whose sockets are in this folder.
pub(super) fn switch_in(folder: &Path, kind: PortKind) -> Switch {
    let port =
        |name: &str| PortConfig { name: name.into(), kind, path: folder.join(name), station: None };
    let ports = ["1", "2", "3"].map(port).into();
    let config = Config { control: folder.join("control"), ports, seed: 1, stop: None };
    Switch::new(&config).expect("the folder is ours")
}
