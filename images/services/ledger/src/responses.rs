//! The responses that several parts of the service give.

use alloc::format;
use alloc::vec::Vec;

use crypto::Digest;
use ledger::{AppendError, Decision, Prefix, Unfit};
use service::{ErrorCode, Response, ServiceError};

pub(super) const NOT_READY: Response =
    Response::error(ErrorCode::Unavailable, "this node is still reading its disk");
pub(super) const NO_SEAT: Response = Response::error(
    ErrorCode::Busy,
    "this node is not a replica of the ledger at the moment; try again, or ask another node",
);
pub(super) const FULL: Response = Response::error(
    ErrorCode::Full,
    "LEDGER is full: the entry was not appended; existing entries can still be read",
);
const BUSY: Response = Response::error(
    ErrorCode::Busy,
    "too many entries are waiting: the entry was not appended; try again",
);
pub(super) const NOT_HERE: Response = Response::error(
    ErrorCode::Busy,
    "this node is still fetching that entry from the others; try again, or ask another node",
);
/// Reply while the disk is being read, and when the ledger is disabled.
pub(super) const NO_REPLICA: Response = Response::error(
    ErrorCode::Unavailable,
    "the ledger is not available on this node now; see 'bft status'",
);

/// The reply to a read of something that is, or may be, among the pruned entries.
pub(super) fn gone(problem: &str, Prefix { entries, place, .. }: &Prefix) -> Response {
    let text = format!("{problem}; the entries up to {entries} are in an archive: {place}");
    Response::Error(ServiceError::of(ErrorCode::Gone, text))
}

/// The reply to an append.
pub(super) fn receipt(position: u64, head: Digest, decision: &Decision) -> Response {
    let values = Vec::from([
        Response::Integer(position.cast_signed()),
        Response::Data(format!("{head}").into()),
        Response::Integer(decision.certificate.view.0.cast_signed()),
    ]);
    let response = Response::Fields { names: &["seq", "digest", "view"], values };
    Response::Traced(telemetry::decision(decision.number()), response.into())
}

/// The reply to an append that the gateway has refused.
pub(super) fn refusal(error: AppendError) -> Response {
    let code = match error {
        AppendError::Busy => return BUSY,
        AppendError::Unfit(Unfit::Stale(_)) => ErrorCode::Repeated,
        AppendError::UnderWay | AppendError::Unfit(Unfit::NoConsent) => ErrorCode::Busy,
        AppendError::TooLarge => ErrorCode::TooLarge,
        AppendError::Key(_)
        | AppendError::Signature
        | AppendError::Unfit(Unfit::TooManyClients | Unfit::ExpiresTooLate) => ErrorCode::Invalid,
    };
    Response::Error(ServiceError::of(code, error))
}
