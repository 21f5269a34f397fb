//! The shell on the serial line, and over HTTP.

use acl::Caller;
use base::Instant;
use net::http;
use service::{Response, Stop};
use shell::{Match, Report, Source};

use super::{Node, Requester};
use crate::clients::ConnectionKey;
use crate::commands::{self, COMMANDS, Outcome, Printout, SUCCESS, WRONG_USAGE};
use crate::output::Output;

/// Where a command line comes from, and its output goes.
#[derive(Debug)]
pub(super) enum Terminal {
    Serial(Source),
    Http(ConnectionKey, Caller),
}

impl Node {
    /// How many bytes to read from the serial line now. If it is 0, the sender has to wait.
    pub fn console_room(&self) -> usize {
        self.console.room()
    }

    /// The serial line has yet to send this much of the console's output.
    pub fn handle_console_backlog(&mut self, bytes: usize) {
        self.pending = super::Pending::Anything;
        self.console.handle_backlog(bytes);
    }

    /// Handles input from the serial line: at most [`Node::console_room`] bytes.
    pub fn handle_console(&mut self, bytes: &[u8], now: Instant) {
        self.note_time(now);
        self.pending = super::Pending::Anything;
        self.put_off_restart(now);
        self.console.handle_bytes(bytes);
        while let Some(line) = self.console.poll_line() {
            self.execute_line(Terminal::Serial(line.source), &line.text, now);
        }
    }

    /// Executes a line of the shell. A command of a service is answered later.
    pub(super) fn execute_line(&mut self, terminal: Terminal, text: &str, now: Instant) {
        let (id, arguments, is_json) = match COMMANDS.find(text) {
            Match::Blank => return self.print(&terminal, "", SUCCESS),
            Match::Help(text) => return self.print(&terminal, &text, SUCCESS),
            Match::Unknown(text) => {
                return self.print(&terminal, &alloc::format!("error: {text}\n"), WRONG_USAGE);
            }
            Match::Command { id, arguments, is_json } => (id, arguments, is_json),
        };
        let span = commands::operation(id)
            .map(|name| self.probe.get().start_request(&name, telemetry::SHELL, None));
        let span = span.unwrap_or_default();
        let counts = self.client_counts();
        let caller =
            if let Terminal::Http(_, caller) = &terminal { caller.clone() } else { Caller::SYSTEM };
        let response = match commands::execute(id, arguments, caller, &self.view(&counts, now)) {
            Outcome::Report(report) => Response::Report(report),
            Outcome::Usage => Response::Usage,
            Outcome::Denied(denied) => Response::Error(service::forbidden(denied)),
            Outcome::Request(admitted) => {
                let requester = Requester::Console { command: id, terminal, is_json };
                return self.request(admitted, requester, span, now);
            }
            Outcome::Shape { class, mbit } => match self.traffic.shape(class, mbit, now) {
                Ok(class) if is_json => {
                    Response::Report(Report::Record(traffic::views::shape(&self.traffic, class)))
                }
                Ok(_) => return self.answer_console(&terminal, span, "", SUCCESS),
                Err(error) => Response::Declined(error.into()),
            },
            Outcome::Reboot => {
                return self.leave(&terminal, "restarting\n", Stop::Restart, now);
            }
            Outcome::PowerOff => {
                return self.leave(&terminal, "stopping\n", Stop::PowerOff, now);
            }
        };
        let Printout { text, status } = commands::show(id, response, is_json);
        self.answer_console(&terminal, span, &text, status);
    }

    /// Ends a command with this output and exit status.
    pub(super) fn print(&mut self, terminal: &Terminal, text: &str, status: u8) {
        match terminal {
            Terminal::Serial(source) => self.console.answer(source, text, status),
            Terminal::Http(socket, _) => {
                let empty = http::Response::text(if status == SUCCESS { 200 } else { 400 }, "");
                self.clients.answer(*socket, http::Response { content: text.into(), ..empty });
            }
        }
    }

    /// Prints the new lines of the log, and passes the output of the console to the serial line.
    pub(super) fn show_console(&mut self) {
        while let Some(line) = self.log.next_unprinted() {
            self.probe.get().log(line);
            self.console.print_log(&alloc::format!("{line}"));
        }
        if let Some(bytes) = self.console.poll_output() {
            self.outputs.push_back(Output::Console(bytes));
        }
    }
}
