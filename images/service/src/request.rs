//! Requests, and the shell commands and HTTP routes that lead to them.

use alloc::vec::Vec;

use acl::{Area, Caller, Permission};
use bytes::Bytes;
use net::http;

use crate::ServiceError;

/// The status by which a service asks for the next part of a body. It is not sent.
pub const NEXT_PART: u16 = 100;

/// Identifies a request until it is answered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// A client's request, independent of the protocol.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// A command of the service's tables, such as `ledger.append`.
    pub command: &'static str,
    /// Its arguments, not validated yet.
    pub arguments: Vec<Bytes>,
    /// Its user, who has the permission of the command or route.
    pub caller: Caller,
}

impl Request {
    /// A request of the node itself.
    pub fn new(command: &'static str, arguments: Vec<Bytes>) -> Request {
        Request { command, arguments, caller: Caller::SYSTEM }
    }
}

/// The permission that a command or a route declares.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Needs {
    /// That to look at the service's area.
    Read,
    /// That to change it.
    Change,
    /// This one.
    Other(Permission),
}

impl Needs {
    /// The permission, in a service of this area.
    pub const fn within(self, area: Area) -> Permission {
        match self {
            Needs::Read => area.read(),
            Needs::Change => area.change(),
            Needs::Other(permission) => permission,
        }
    }
}

/// Parses an argument.
pub fn parse<T: core::str::FromStr>(word: &[u8]) -> Option<T> {
    core::str::from_utf8(word).ok()?.parse().ok()
}

/// A shell command that is translated into a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShellCommand {
    /// Its words, such as `ledger append`.
    pub path: &'static str,
    /// Its arguments as shown by the help; `[WORD]` is optional, and `...` repeats the last one.
    pub arguments: &'static str,
    /// What it does.
    pub summary: &'static str,
    /// The command of the request.
    pub command: &'static str,
    /// What a user needs for it over HTTP.
    pub needs: Needs,
}

impl ShellCommand {
    /// A row of the table for a command that changes something; see the fields.
    pub const fn new(
        path: &'static str,
        arguments: &'static str,
        command: &'static str,
        summary: &'static str,
    ) -> ShellCommand {
        ShellCommand { path, arguments, summary, command, needs: Needs::Change }
    }

    /// The same for one that only shows something.
    pub const fn report(
        path: &'static str,
        arguments: &'static str,
        command: &'static str,
        summary: &'static str,
    ) -> ShellCommand {
        ShellCommand { path, arguments, summary, command, needs: Needs::Read }
    }

    /// The same command with another permission.
    pub const fn needing(self, permission: Permission) -> ShellCommand {
        ShellCommand { needs: Needs::Other(permission), ..self }
    }

    /// Whether it accepts this number of arguments.
    pub fn accepts(&self, count: usize) -> bool {
        let all = self.arguments.split_whitespace().count();
        let optional = self.arguments.split_whitespace().filter(|word| word.starts_with('['));
        let most = if self.arguments.ends_with("...") { usize::MAX } else { all };
        (all - optional.count()..=most).contains(&count)
    }
}

/// An HTTP route that is translated into a request.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// `GET`, which includes `HEAD`, or another method.
    pub method: &'static str,
    /// For example `/v1/ledger/POSITION`: a segment in capitals matches any segment. `KEY` also matches
    /// slashes.
    pub path: &'static str,
    /// The command of the request.
    pub command: &'static str,
    /// Derives the arguments from the HTTP request and the result of [`Route::segment`].
    pub arguments: Arguments,
    /// How it takes a body, if not whole and with the usual limit.
    pub body: Option<http::BodyRule>,
    /// The path of a unary gRPC method that also leads to it.
    pub grpc: Option<&'static str>,
    /// What a user needs for it. By default, every method but `GET` is a change.
    pub needs: Needs,
}

/// The arguments that a route finds in an HTTP request, or why that is invalid.
pub type RouteArguments = Result<Vec<Bytes>, ServiceError>;

type Arguments = fn(&http::Request, &str) -> RouteArguments;

impl Route {
    /// A row of the table; see the fields.
    pub const fn new(
        method: &'static str,
        path: &'static str,
        command: &'static str,
        arguments: Arguments,
    ) -> Route {
        let needs = if method.eq_ignore_ascii_case("GET") { Needs::Read } else { Needs::Change };
        Route { method, path, command, arguments, body: None, grpc: None, needs }
    }

    /// The same route with another permission.
    pub const fn needing(self, permission: Permission) -> Route {
        Route { needs: Needs::Other(permission), ..self }
    }

    /// The same route with a rule for its body. If that comes in parts, the service gets a request for each,
    /// and asks for the next one with [`NEXT_PART`](crate::NEXT_PART).
    pub const fn taking(self, body: http::BodyRule) -> Route {
        Route { body: Some(body), ..self }
    }

    /// The same route, which has no argument in its path, also as `/PACKAGE.SERVICE/METHOD` of gRPC. The
    /// messages of a call are the bodies of the request and the response, as `application/x-protobuf`.
    pub const fn with_grpc(self, path: &'static str) -> Route {
        Route { grpc: Some(path), ..self }
    }

    /// A `GET` route without arguments.
    pub const fn page(path: &'static str, command: &'static str) -> Route {
        Route::new("GET", path, command, |_, _| Ok(Vec::new()))
    }

    /// Matches a path: returns its part from the first segment in capitals on, or an empty string if the
    /// route has none; `None` if the path does not match.
    pub fn segment<'a>(&self, path: &'a str) -> Option<&'a str> {
        let Some(start) = self.first_argument() else { return (path == self.path).then_some("") };
        let (folder, pattern) = self.path.split_at(start);
        let rest = path.strip_prefix(folder)?;
        let mut segments = rest.split('/');
        let are_alike = pattern.split('/').all(|wanted| {
            let is_any = wanted.starts_with(|letter: char| letter.is_ascii_uppercase());
            segments.next().is_some_and(|segment| is_any || segment == wanted)
        });
        (are_alike && (pattern == "KEY" || segments.next().is_none())).then_some(rest)
    }

    /// Where the first segment in capitals starts, if there is one.
    pub fn first_argument(&self) -> Option<usize> {
        self.path.bytes().position(|letter| letter.is_ascii_uppercase())
    }

    /// Whether it handles this method.
    pub fn is_for(&self, method: &str) -> bool {
        method == self.method || (method == "HEAD" && self.method == "GET")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_commands_count_their_arguments() {
        let command = |arguments| ShellCommand::new("", arguments, "", "");
        let accepts =
            |arguments: &'static str| [0, 1, 2, 3].map(|count| command(arguments).accepts(count));
        assert_eq!(accepts(""), [true, false, false, false]);
        assert_eq!(accepts("[again]"), [true, true, false, false]);
        assert_eq!(accepts("KEY VALUE"), [false, false, true, false]);
        assert_eq!(accepts("KEY [VALUE]"), [false, true, true, false]);
    }

    #[test]
    fn segments_in_capitals_are_arguments() {
        let route = |method, path| Route::new(method, path, "", |_, _| Ok(Vec::new()));
        let one = route("GET", "/v1/ledger/POSITION");
        assert_eq!(one.segment("/v1/ledger/7"), Some("7"));
        assert_eq!([one.segment("/v1/ledger"), one.segment("/v1/ledger/7/8")], [None, None]);
        let two = route("GET", "/v1/services/NAME/instances/ID");
        assert_eq!(two.segment("/v1/services/a/instances/b"), Some("a/instances/b"));
        for other in ["a", "a/instances", "a/others/b", "a/instances/b/c"] {
            assert_eq!(two.segment(&format!("/v1/services/{other}")), None);
        }
        let all = route("POST", "/v1/ledger");
        assert_eq!((all.segment("/v1/ledger"), all.segment("/v1/ledger/7")), (Some(""), None));
        assert!(
            one.is_for("HEAD") && one.is_for("GET") && !one.is_for("POST") && !all.is_for("HEAD")
        );
    }
}
