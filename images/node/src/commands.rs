//! The commands of the shell.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use acl::{Area, Caller, Denied};
use base::limits::FLOWS_LISTED;
use bytes::Bytes;
use kv::Reply;
use service::{Capability, Definition, Request, Response, ShellCommand, parse};
use shell::{Command, CommandTable, Report};
use telemetry::MachineReport;
use traffic::views::{FlowOrder, Interrupts};

use crate::reports;
use crate::reports::memory;
use crate::services::{Admitted, SERVICES};
use crate::view::View;

/// A shell command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CommandId {
    Net,
    Netio(NetioView),
    NetioShape,
    Disk,
    Log,
    Memory,
    Reboot,
    PowerOff,
    /// A command from the table of a service.
    Service {
        service: &'static Definition,
        row: &'static ShellCommand,
    },
}

/// The reports of `netio`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NetioView {
    Status,
    Packets,
    Flows,
    Offloads,
    Stats,
}

/// The commands of the node itself, in the order of `help`.
const OWN: &[Command<CommandId>] = &[
    Command::new(
        "netio status",
        CommandId::Netio(NetioView::Status),
        "",
        "packet and bit rates, processing time per packet",
    ),
    Command::new(
        "netio packets",
        CommandId::Netio(NetioView::Packets),
        "",
        "packet buffers and traffic classes",
    ),
    Command::new(
        "netio flows",
        CommandId::Netio(NetioView::Flows),
        "[COUNT] [by=bytes|packets|latency]",
        "active flows, most recent first (default 32)",
    ),
    Command::new(
        "netio offloads",
        CommandId::Netio(NetioView::Offloads),
        "",
        "hardware offloads: offered, negotiated, used",
    ),
    Command::new(
        "netio stats",
        CommandId::Netio(NetioView::Stats),
        "",
        "NIC counters, and drops by cause",
    ),
    Command::new(
        "netio shape",
        CommandId::NetioShape,
        "CLASS MBIT|off",
        "limit the send rate of a traffic class",
    ),
    Command::new(
        "net",
        CommandId::Net,
        "",
        "packet buffers, links to other nodes, rejected frames",
    ),
    Command::new("disk", CommandId::Disk, "", "log on disk"),
    Command::new("log", CommandId::Log, "[COUNT]", "last lines of the node's log (default 20)"),
    Command::new("node memory", CommandId::Memory, "", "memory budget and usage of each component"),
    Command::new("reboot", CommandId::Reboot, "", "restart the node; its disk is kept"),
    Command::new("poweroff", CommandId::PowerOff, "", "stop the node; its disk is kept"),
];

const COUNT: usize = {
    let (mut count, mut service) = (OWN.len(), 0);
    while service < SERVICES.len() {
        count += SERVICES[service].shell.len();
        service += 1;
    }
    count
};

/// The commands of all services, and the node's own.
const ALL: [Command<CommandId>; COUNT] = {
    let mut all = [OWN[0]; COUNT];
    let mut count = 0;
    let mut service = 0;
    while service < SERVICES.len() {
        let rows = SERVICES[service].shell;
        let mut row = 0;
        while row < rows.len() {
            let id = CommandId::Service { service: SERVICES[service], row: &rows[row] };
            let ShellCommand { path, arguments, summary, .. } = rows[row];
            all[count] = Command::new(path, id, arguments, summary);
            count += 1;
            row += 1;
        }
        service += 1;
    }
    all.split_at_mut(count).1.copy_from_slice(OWN);
    all
};

/// All commands.
pub(crate) static COMMANDS: CommandTable<CommandId> = CommandTable::new(&ALL);

/// Default number of lines that `log` shows.
const LOG_LINES: usize = 20;

/// The exit status of a command that has succeeded.
pub(crate) const SUCCESS: u8 = 0;
/// The exit status of a command that was declined, or has failed.
const FAILURE: u8 = 1;
/// The exit status of an unknown command, or of one with wrong arguments.
pub(crate) const WRONG_USAGE: u8 = 2;

/// What a command prints, and its exit status.
#[derive(Debug)]
pub(crate) struct Printout {
    pub(crate) text: String,
    pub(crate) status: u8,
}

/// The result of a command.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// A report, which is available immediately.
    Report(Report),
    /// A request to a service, whose response is shown.
    Request(Admitted),
    /// The user may not give the command.
    Denied(Denied),
    /// Limit the rate of a traffic class in Mbit/s, or remove the limit.
    Shape { class: u8, mbit: Option<u64> },
    /// Restart the node.
    Reboot,
    /// Stop the node.
    PowerOff,
    /// Wrong arguments.
    Usage,
}

/// The name of a command's span, if it has one: `shell` and its first word.
pub(crate) fn operation(id: CommandId) -> Option<String> {
    let path = match id {
        CommandId::Service { service, row } => {
            (!service.has(Capability::Telemetry)).then_some(row.path)?
        }
        CommandId::Net | CommandId::Netio(_) | CommandId::NetioShape => "netio",
        CommandId::Disk | CommandId::Log | CommandId::Memory => "node",
        CommandId::Reboot | CommandId::PowerOff => return None,
    };
    Some(alloc::format!("shell {}", path.split(' ').next()?))
}

impl CommandId {
    fn permission(self) -> acl::Permission {
        match self {
            CommandId::Service { service, row } => row.needs.within(service.area),
            CommandId::NetioShape | CommandId::Reboot | CommandId::PowerOff => {
                Area::Members.change()
            }
            CommandId::Net
            | CommandId::Netio(_)
            | CommandId::Disk
            | CommandId::Log
            | CommandId::Memory => Area::Members.read(),
        }
    }
}

/// Executes a command.
pub(crate) fn execute(
    id: CommandId,
    arguments: Vec<Vec<u8>>,
    caller: Caller,
    view: &View<'_>,
) -> Outcome {
    if let Err(denied) = caller.check(&id.permission()) {
        return Outcome::Denied(denied);
    }
    match (id, arguments.as_slice()) {
        (CommandId::Service { service, row }, _) if row.accepts(arguments.len()) => {
            let arguments = arguments.into_iter().map(Bytes::from).collect();
            let request = Request::new(row.operation, arguments, caller);
            Outcome::Request(Admitted { service, request, is_change: id.permission().is_change })
        }
        (CommandId::Log, [count]) => match parse(count) {
            Some(count) => listing(reports::log(view.log, &caller, count)),
            None => Outcome::Usage,
        },
        (CommandId::Log, []) => listing(reports::log(view.log, &caller, LOG_LINES)),
        (CommandId::NetioShape, [class, rate]) => match (parse(class), rate.as_slice()) {
            (Some(class), b"off") => Outcome::Shape { class, mbit: None },
            (Some(class), rate) => match parse(rate) {
                Some(rate) => Outcome::Shape { class, mbit: Some(rate) },
                None => Outcome::Usage,
            },
            (None, _) => Outcome::Usage,
        },
        (CommandId::Netio(NetioView::Flows), arguments @ [_, ..]) => {
            flows(arguments, view).unwrap_or(Outcome::Usage)
        }
        (CommandId::NetioShape | CommandId::Service { .. }, _) | (_, [_, ..]) => Outcome::Usage,
        (CommandId::Reboot, []) => Outcome::Reboot,
        (CommandId::PowerOff, []) => Outcome::PowerOff,
        (CommandId::Net, []) => {
            record(reports::network(view.links, view.packets, view.clients, view.now))
        }
        (CommandId::Memory, []) => record(memory::show(view)),
        (CommandId::Disk, []) => record(reports::disk(view.store)),
        (CommandId::Netio(what), []) => netio(what, view),
    }
}

fn netio(what: NetioView, view: &View<'_>) -> Outcome {
    let traffic = view.traffic;
    match what {
        NetioView::Status => {
            let MachineReport { device_interrupts: devices, timer_interrupts: timer, .. } =
                view.machine;
            let status =
                traffic::views::status(traffic, view.settings.path, Interrupts { devices, timer });
            record(status.with("processors", reports::processors::list(view)))
        }
        NetioView::Packets => record(traffic::views::packets(traffic, view.packets)),
        NetioView::Flows => list_flows(FLOWS_LISTED, FlowOrder::Recent, view),
        NetioView::Offloads => listing(traffic::views::offloads(traffic)),
        NetioView::Stats => {
            listing(traffic::views::stats(traffic, &view.clients.stacks, view.links))
        }
    }
}

/// `netio flows` with arguments; `None` if they are invalid.
fn flows(arguments: &[Vec<u8>], view: &View<'_>) -> Option<Outcome> {
    let (mut count, mut order) = (FLOWS_LISTED, FlowOrder::Recent);
    for word in arguments {
        match word.as_slice() {
            b"by=bytes" => order = FlowOrder::Bytes,
            b"by=packets" => order = FlowOrder::Packets,
            b"by=latency" => order = FlowOrder::Latency,
            number => count = parse(number)?,
        }
    }
    Some(list_flows(count, order, view))
}

fn list_flows(count: usize, order: FlowOrder, view: &View<'_>) -> Outcome {
    let of_shards = reports::processors::flows_of_shards(view);
    record(traffic::views::flows(view.traffic, &of_shards, count, order, view.now.as_nanos()))
}

fn listing(listing: shell::Listing) -> Outcome {
    Outcome::Report(Report::Listing(listing))
}

fn record(record: shell::Record) -> Outcome {
    Outcome::Report(Report::Record(record))
}

/// The output and the exit status of a command with this response.
pub(crate) fn show(id: CommandId, response: Response, is_json: bool) -> Printout {
    let (text, status) = match response {
        Response::Report(report) if is_json => (report.to_json(), SUCCESS),
        Response::Report(report) => return Printout { text: report.to_text(), status: SUCCESS },
        Response::Document { json, .. } if is_json => (json, SUCCESS),
        Response::Document { text, .. } => return Printout { text, status: SUCCESS },
        Response::Done(text) => (text.into_owned(), SUCCESS),
        Response::Declined(text) => (alloc::format!("error: {text}"), FAILURE),
        Response::Usage => (COMMANDS.usage(|command| command == id), WRONG_USAGE),
        response => {
            let reply = response.into_redis();
            let text = if is_json { json(&reply).to_string() } else { plain(&reply) };
            (text, if matches!(reply, Reply::Error(_)) { FAILURE } else { SUCCESS })
        }
    };
    Printout { text: text + "\n", status }
}

fn plain(reply: &Reply) -> String {
    match reply {
        Reply::Ok => "OK".into(),
        Reply::Simple(text) => String::from(*text),
        Reply::Error(text) => alloc::format!("error: {}", String::from_utf8_lossy(text)),
        Reply::Integer(value) => alloc::format!("{value}"),
        Reply::Bulk(value) | Reply::Text(value) | Reply::Double(value) => {
            String::from_utf8_lossy(value).into_owned()
        }
        Reply::Nil | Reply::NilArray => "(nil)".into(),
        Reply::Array(replies)
        | Reply::Set(replies)
        | Reply::Map(replies)
        | Reply::Pairs(replies)
        | Reply::Push(replies) => replies.iter().map(plain).collect::<Vec<_>>().join("\n"),
    }
}

fn json(reply: &Reply) -> serde_json::Value {
    match reply {
        Reply::Ok => "OK".into(),
        Reply::Simple(text) => (*text).into(),
        Reply::Error(text) => serde_json::json!({ "error": String::from_utf8_lossy(text) }),
        Reply::Integer(value) => (*value).into(),
        Reply::Bulk(value) | Reply::Text(value) | Reply::Double(value) => {
            String::from_utf8_lossy(value).into_owned().into()
        }
        Reply::Nil | Reply::NilArray => serde_json::Value::Null,
        Reply::Array(replies)
        | Reply::Set(replies)
        | Reply::Map(replies)
        | Reply::Pairs(replies)
        | Reply::Push(replies) => replies.iter().map(json).collect(),
    }
}

#[cfg(test)]
mod tests {
    use shell::Match;

    use super::*;

    /// The adversary mode only exists in images built for tests.
    #[test]
    fn nobody_makes_a_shipped_node_lie() {
        let found = COMMANDS.find("bft adversary silent");
        let is_command = matches!(found, Match::Command { .. });
        assert_eq!(is_command, cfg!(feature = "adversary"));
        assert!(matches!(COMMANDS.find("bft status"), Match::Command { .. }));
    }
}
