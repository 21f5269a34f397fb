//! What is special about route tables and canaries for full host names: no service has such a name.

use crate::error::{Validity, element, nested, require};
use crate::{Backend, Canary, Name, RouteTable, Rule};

/// Maximum length of a DNS name.
pub const HOST_MAX_BYTES: usize = 253;

const NEEDS_SERVICE: &str = "must name a service, because no service has a full host name";

/// Parses the name of a route table or a canary.
///
/// # Errors
/// What is wrong with it.
pub fn parse_host(text: &str) -> Result<Name, &'static str> {
    match text.rsplit_once('.') {
        Some((_, "mesh")) => Err("NAME.mesh stands for NAME; leave out .mesh"),
        Some((label, "localhost")) if !label.contains(['.', '*']) => {
            Err("NAME.localhost stands for NAME; leave out .localhost")
        }
        _ => Name::of_host(text),
    }
}

impl RouteTable {
    /// Checks that it can be the table of this host name.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn validate_for(&self, host: &Name) -> Validity {
        let is_domain = base::host::is_host_name(host.as_str().trim_start_matches("*."));
        require(
            !self.public || is_domain && !host.is_label(),
            "public",
            "needs a table with a full host name, such as shop.example.com",
        )?;
        if host.is_label() {
            return Ok(());
        }
        require_services(&self.rules)?;
        self.trial.as_ref().map_or(Ok(()), |trial| nested("trial", require_services(&trial.rules)))
    }

    fn backends(&self) -> impl Iterator<Item = &Backend> {
        self.rules.iter().flat_map(|rule| &rule.backends).filter(|backend| backend.weight > 0)
    }
}

fn require_services(rules: &[Rule]) -> Validity {
    for (index, rule) in rules.iter().enumerate() {
        let has_backends = rule.redirect.is_some()
            || !rule.backends.is_empty() && rule.backends.iter().all(|it| it.service.is_some());
        element("rules", index, require(has_backends, "backends", NEEDS_SERVICE))?;
        let has_mirrors = rule.mirrors.iter().all(|it| it.service.is_some());
        element("rules", index, require(has_mirrors, "mirrors", NEEDS_SERVICE))?;
    }
    Ok(())
}

impl Canary {
    /// The service whose requests it takes, beside those for other instances of its own. For a full host name
    /// that is the first backend of the rule without matches, unless it selects instances by metadata.
    pub fn replaced<'a>(&self, host: &'a Name, table: Option<&'a RouteTable>) -> Option<&'a Name> {
        if host.is_label() {
            return Some(host);
        }
        let rule = table?.rules.iter().find(|rule| rule.matches.is_empty())?;
        rule.backends.first()?.service.as_ref().filter(|_| self.to.metadata.is_empty())
    }

    pub(crate) fn validate_for_full_name(
        &self,
        host: &Name,
        table: Option<&RouteTable>,
    ) -> Validity {
        require(self.to.service.is_some(), "to", NEEDS_SERVICE)?;
        let is_baseline = |backend: &Backend| match backend.service == self.to.service {
            true => !backend.metadata.includes(&self.to.metadata),
            false => backend.service.as_ref() == self.replaced(host, table),
        };
        require(
            table.is_some_and(|table| table.backends().any(is_baseline)),
            "to",
            "has no baseline in the route table of this host name; give metadata of one of its backends, \
             or another service for its rule without matches",
        )
    }
}
