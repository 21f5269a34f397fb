//! The history of a container.

use sched::Name;
use sched::state::{Revision, State};
use shell::{Listing, Record, Value};

use super::date;

/// The revisions of a container, the latest first; `None` if it does not exist.
pub(crate) fn list(state: &State, name: &Name) -> Option<Record> {
    let container = state.containers().get(name).filter(|it| !it.is_deleted)?;
    let mut revisions = Listing::new(&["revision", "state", "replaced_at", "image_kept", "image"]);
    let mut add = |revision: &Revision, word: &'static str, replaced_unix_seconds: u32| {
        let image = revision.image();
        revisions.push([
            revision.number.into(),
            word.into(),
            date(replaced_unix_seconds).into(),
            state.resolve(&image).is_some().into(),
            Value::text(image),
        ]);
    };
    if container.update.is_some() {
        add(container.target(), "updating", 0);
    }
    add(container.revision(container.stable)?, "current", 0);
    for previous in state.previous_revisions(name) {
        add(&previous.revision, "previous", previous.replaced_unix_seconds);
    }
    Some(Record::default().with("revisions", revisions))
}
