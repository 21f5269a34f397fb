//! What makes a route table or a canary valid.

use alloc::string::String;

use base::limits::{
    MESH_BACKENDS_MAX, MESH_LIST_MAX, MESH_MATCHES_MAX, MESH_MIRRORS_MAX, MESH_RULES_MAX,
    MESH_STEPS_MAX, NODE_ID_MAX,
};

use crate::error::{Validity, at_most, element, in_range, nested, require};
use crate::validate_service::{DAY_SECONDS, HOUR_MS, MINUTE_MS};
use crate::{
    Canary, FieldChanges, Labels, Match, Name, PathMatch, RateLimit, Redirect, Retries, RouteTable,
    Rule, Trial, syntax,
};

const RATE_MAX: u32 = 1_000_000;

impl RouteTable {
    /// Checks the settings. The services that it names need not exist.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn validate(&self) -> Validity {
        validate_rules(&self.rules)?;
        require(self.public || !self.allow_http, "allow_http", "needs public = true")?;
        self.trial.as_ref().map_or(Ok(()), |trial| nested("trial", trial.validate()))
    }

    /// The heap memory of the table without the characters of its strings. Replicated decisions depend on it,
    /// so it counts with fixed sizes instead of those that the compiler has chosen.
    pub fn structure_bytes(&self) -> usize {
        let rule_bytes = |rule: &Rule| {
            let removed = rule.request_headers.remove.len() + rule.response_headers.remove.len();
            512 + 160 * rule.matches.len()
                + 80 * (rule.backends.len() + rule.mirrors.len())
                + 48 * removed
        };
        let trial_rules = self.trial.iter().flat_map(|trial| &trial.rules);
        96 + self.rules.iter().chain(trial_rules).map(rule_bytes).sum::<usize>()
    }
}

impl Trial {
    fn validate(&self) -> Validity {
        require(!self.nodes.is_empty(), "nodes", "must name at least one node")?;
        validate_numbers("nodes", &self.nodes, 1, NODE_ID_MAX)?;
        validate_rules(&self.rules)
    }
}

fn validate_numbers(field: &str, numbers: &[u16], min: u16, max: u16) -> Validity {
    at_most(field, numbers.len(), MESH_LIST_MAX, "entries")?;
    for (index, number) in numbers.iter().enumerate() {
        element(field, index, in_range("", (*number).into(), min.into()..=max.into()))?;
        element(field, index, require(!numbers[..index].contains(number), "", "appears twice"))?;
    }
    Ok(())
}

fn validate_rules(rules: &[Rule]) -> Validity {
    at_most("rules", rules.len(), MESH_RULES_MAX, "entries")?;
    for (index, rule) in rules.iter().enumerate() {
        let is_unique =
            rule.name.is_none() || rules[..index].iter().all(|other| other.name != rule.name);
        element("rules", index, require(is_unique, "name", "is the name of an earlier rule"))?;
        element("rules", index, rule.validate())?;
    }
    Ok(())
}

impl Rule {
    fn validate(&self) -> Validity {
        at_most("matches", self.matches.len(), MESH_MATCHES_MAX, "entries")?;
        for (index, conditions) in self.matches.iter().enumerate() {
            element("matches", index, conditions.validate())?;
        }
        self.validate_destinations()?;
        syntax::request_key("split_key", &self.split_key)?;
        if let Some(redirect) = &self.redirect {
            nested("redirect", self.validate_redirect(redirect))?;
        }
        if let Some(rewrite) = &self.rewrite {
            let parts = [&rewrite.host, &rewrite.path, &rewrite.prefix];
            require(parts != [&None; 3], "rewrite", "must have a host, a path or a prefix")?;
            nested("rewrite", self.validate_url(parts))?;
        }
        nested("request_headers", self.request_headers.validate())?;
        nested("response_headers", self.response_headers.validate())?;
        self.validate_times()?;
        nested("retries", self.retries.validate())?;
        self.rate_limit.as_ref().map_or(Ok(()), |limit| nested("rate_limit", limit.validate()))
    }

    fn validate_destinations(&self) -> Validity {
        at_most("backends", self.backends.len(), MESH_BACKENDS_MAX, "entries")?;
        for (index, backend) in self.backends.iter().enumerate() {
            element("backends", index, syntax::metadata(&backend.metadata))?;
        }
        require(
            self.backends.is_empty() || self.backends.iter().any(|backend| backend.weight > 0),
            "backends",
            "at least one must have a weight above 0",
        )?;
        at_most("mirrors", self.mirrors.len(), MESH_MIRRORS_MAX, "entries")?;
        for (index, mirror) in self.mirrors.iter().enumerate() {
            element("mirrors", index, syntax::metadata(&mirror.metadata))?;
            element("mirrors", index, in_range("percent", mirror.percent.into(), 0..=100))?;
        }
        Ok(())
    }

    fn validate_redirect(&self, redirect: &Redirect) -> Validity {
        require(
            self.backends.is_empty() && self.mirrors.is_empty() && self.rewrite.is_none(),
            "",
            "forwards nothing, so the rule must have no backends, mirrors or rewrite",
        )?;
        require(
            matches!(redirect.status, None | Some(301..=303 | 307 | 308)),
            "status",
            "must be 301, 302, 303, 307 or 308",
        )?;
        let scheme = redirect.scheme.as_deref().unwrap_or("http");
        require(matches!(scheme, "http" | "https"), "scheme", "must be http or https")?;
        let parts = [&redirect.host, &redirect.path, &redirect.prefix];
        require(
            scheme == "https" || parts != [&None; 3],
            "",
            "would lead to the same URL; give it a scheme, a host, a path or a prefix",
        )?;
        self.validate_url(parts)
    }

    fn validate_url(&self, [host, path, prefix]: [&Option<String>; 3]) -> Validity {
        host.as_ref().map_or(Ok(()), |host| syntax::host("host", host))?;
        path.as_ref().map_or(Ok(()), |path| syntax::path("path", path))?;
        let Some(prefix) = prefix else { return Ok(()) };
        syntax::path("prefix", prefix)?;
        require(path.is_none(), "prefix", "must not be combined with a path")?;
        let is_exact = |conditions: &Match| matches!(conditions.path, Some(PathMatch::Exact(_)));
        require(
            !self.matches.iter().any(is_exact),
            "prefix",
            "must not be combined with a match of an exact path; replace the whole path instead",
        )
    }

    fn validate_times(&self) -> Validity {
        self.timeouts().validate()?;
        in_range("hedge_after_ms", self.hedge_after_ms, 0..=HOUR_MS)?;
        require(
            self.hedge_after_ms < self.timeouts().total_ms(),
            "hedge_after_ms",
            "must be less than timeout_ms",
        )?;
        require(
            self.hedge_after_ms == 0 || self.retries.max > 0,
            "hedge_after_ms",
            "needs a second try, so retries.max must be at least 1",
        )
    }
}

impl Match {
    fn validate(&self) -> Validity {
        match &self.path {
            Some(PathMatch::Exact(path)) => syntax::path("path.exact", path)?,
            Some(PathMatch::Prefix(path)) => {
                syntax::path("path.prefix", path)?;
                // Other proxies write prefixes like this. Here it would silently match nothing.
                require(!path.ends_with('*'), "path.prefix", "has no wildcards; leave out the *")?;
            }
            None => {}
        }
        if let Some(method) = &self.method {
            syntax::token("method", method)?;
            require(
                !method.bytes().any(|byte| byte.is_ascii_lowercase()),
                "method",
                "must be in upper case",
            )?;
        }
        syntax::headers("headers", &self.headers)?;
        syntax::query("query", &self.query)
    }
}

impl FieldChanges {
    fn validate(&self) -> Validity {
        const ONCE: &str = "is also in set; list it only there, or not there";
        let is_set =
            |name: &str| self.set.iter().any(|(other, _)| other.eq_ignore_ascii_case(name));
        syntax::headers("set", &self.set)?;
        syntax::headers("add", &self.add)?;
        for (name, _) in self.add.iter() {
            nested("add", require(!is_set(name), name, ONCE))?;
        }
        at_most("remove", self.remove.len(), MESH_LIST_MAX, "entries")?;
        for (index, name) in self.remove.iter().enumerate() {
            element("remove", index, syntax::header_name("", name))?;
            element("remove", index, require(!is_set(name), "", ONCE))?;
        }
        Ok(())
    }
}

impl Retries {
    fn validate(&self) -> Validity {
        in_range("max", self.max.into(), 0..=10)?;
        validate_numbers("statuses", &self.statuses, 400, 599)?;
        require(
            self.max > 0 || self.statuses.is_empty(),
            "statuses",
            "are never retried while max is 0",
        )?;
        in_range("budget_percent", self.budget_percent.into(), 0..=100)
    }
}

impl RateLimit {
    fn validate(&self) -> Validity {
        in_range("per_second", self.per_second, 1..=RATE_MAX)?;
        self.burst.map_or(Ok(()), |burst| in_range("burst", burst, 1..=RATE_MAX))
    }
}

impl Canary {
    /// Checks the settings. The registry also compares the canary with its baseline.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn validate(&self) -> Validity {
        require(
            self.to.service.is_some() || !self.to.metadata.is_empty(),
            "to",
            "must have a service or metadata that sets the canary apart from its baseline",
        )?;
        nested("to", syntax::metadata(&self.to.metadata))?;
        syntax::request_key("split_key", &self.split_key)?;
        require(!self.steps.is_empty(), "steps", "must have at least one step")?;
        at_most("steps", self.steps.len(), MESH_STEPS_MAX, "entries")?;
        let mut previous = 0;
        for (index, step) in self.steps.iter().enumerate() {
            element("steps", index, in_range("percent", step.percent.into(), 1..=99))?;
            let ascends =
                require(step.percent > previous, "percent", "must exceed that of the step before");
            element("steps", index, ascends)?;
            element("steps", index, in_range("seconds", step.seconds, 1..=DAY_SECONDS))?;
            previous = step.percent;
        }
        in_range("requests_min", self.requests_min, 1..=1_000_000)?;
        in_range("error_margin_percent", self.error_margin_percent.into(), 0..=100)?;
        in_range("latency_margin_percent", self.latency_margin_percent.into(), 0..=10_000)?;
        in_range("latency_margin_ms", self.latency_margin_ms, 0..=10 * MINUTE_MS)
    }

    /// Checks that the requests to `host`, which has this table, can go to instances outside the canary.
    pub fn validate_baseline(&self, host: &Name, table: Option<&RouteTable>) -> Validity {
        if !host.is_label() {
            return self.validate_for_full_name(host, table);
        }
        let differs = |service: Option<&Name>, metadata: &Labels| {
            service.unwrap_or(host) != self.to.service.as_ref().unwrap_or(host)
                || !metadata.includes(&self.to.metadata)
        };
        let has_baseline = |rule: &Rule| match &rule.backends[..] {
            [] => rule.redirect.is_none() && differs(None, &Labels::NONE),
            backends => backends.iter().any(|backend| {
                backend.weight > 0 && differs(backend.service.as_ref(), &backend.metadata)
            }),
        };
        require(
            table
                .map_or(differs(None, &Labels::NONE), |table| table.rules.iter().any(has_baseline)),
            "to",
            "leaves no baseline: no request goes to other instances now; choose another service or metadata",
        )
    }
}
