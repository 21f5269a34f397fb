//! The files in the folder of a node that several modules use.
//!
//! The processes of a cluster run in its folder and get these relative paths, so the paths of their sockets
//! are short wherever the folder is.

use api::folder::Relative;

/// The messages of QEMU itself.
pub fn qemu_log(node: u16) -> Relative {
    Relative::of_node(node, "qemu.log")
}

/// The socket of a node's serial port.
pub fn serial_socket(node: u16) -> Relative {
    Relative::of_node(node, "serial.sock")
}

/// The log of a node's serial port.
pub fn serial_log(node: u16) -> Relative {
    Relative::of_node(node, "serial.log")
}

/// The file that says why the last start of a node has failed, if it has.
pub fn start_failure(node: u16) -> Relative {
    Relative::of_node(node, "start-failure")
}

/// The file with the `--memory` that was too little for a node's data, if any was.
pub fn short_memory(node: u16) -> Relative {
    Relative::of_node(node, "short-memory")
}

/// The QMP socket of a node's machine.
pub fn qmp_socket(node: u16) -> Relative {
    Relative::of_node(node, "qmp.sock")
}

/// The socket that connects a node to the switch.
pub fn port_socket(node: u16) -> Relative {
    Relative::of_node(node, "net.sock")
}

/// The socket on which a node's machine waits for our switch.
pub fn nic_socket(node: u16) -> Relative {
    Relative::of_node(node, "card.sock")
}

/// A second QMP socket, for the supervisor: each serves one client at a time.
pub fn events_socket(node: u16) -> Relative {
    Relative::of_node(node, "events.sock")
}

/// All sockets in a node's folder.
pub fn sockets(node: u16) -> [Relative; 5] {
    [serial_socket, qmp_socket, port_socket, nic_socket, events_socket].map(|socket| socket(node))
}
