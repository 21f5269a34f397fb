//! x
use super::table::Handlers;
pub(crate) fn pair(_: u16, _: u16) -> Option<u16> {
    None
}
pub(super) const fn register_all(_: &mut Handlers) {}
