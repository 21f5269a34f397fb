//! What leads to the service.

use alloc::boxed::Box;
use alloc::vec::Vec;

use acl::{Area, Permission};
use bytes::Bytes;
use kvproto::command::Spec;
use net::http;
use raft::StateMachineId;
use service::query::parameters;
use service::{
    Capability, Definition, RedisCommand, Route, RouteArguments, SECURITY_MACHINE, ShellCommand,
    invalid,
};
use wire::ServiceId;

use crate::Security;
use crate::operation::{AclCommand, NEW_OR_EXISTING, ONLY_NEW, Operation, Query, Update};

/// The version of the cluster that introduced users.
pub const VERSION: u32 = security::VERSION;

/// The state machine that the service proposes to. The node owns it.
pub const MACHINE: StateMachineId = SECURITY_MACHINE.id;

/// The subcommands of `ACL` have permissions of their own. Any of them may be a change.
const ACL: Permission = Permission { is_change: true, ..Permission::ANY };

/// A route without query parameters.
const fn item(method: &'static str, path: &'static str, operation: &'static Operation) -> Route {
    Route::new(method, path, operation, of_item)
}

/// Everything that leads to the service.
pub const DEFINITION: Definition = Definition {
    capabilities: &[
        Capability::Audit,
        Capability::Network,
        Capability::Secrets,
        Capability::Slice,
        Capability::Workers,
    ],
    machine: Some(SECURITY_MACHINE),
    redis: &[RedisCommand {
        spec: Spec::of_service("acl", -2, ACL, "server", "Manage users"),
        operation: &AclCommand,
    }],
    shell: &[
        ShellCommand::report(
            "security status",
            "",
            &Operation::Inspect(Query::Status),
            "the lock, the authority and the audit trail",
        ),
        ShellCommand::report(
            "security ca",
            "",
            &Operation::Inspect(Query::Authority),
            "the certificates that clients trust",
        ),
        ShellCommand::new(
            "security lock",
            "",
            &Operation::Update(Update::Lock),
            "require TLS and a user",
        ),
        ShellCommand::new(
            "security unlock",
            "",
            &Operation::Update(Update::Unlock),
            "let in everybody as the user default",
        ),
        ShellCommand::report(
            "security audit",
            "[AFTER]",
            &Operation::Query(Query::Audit),
            "changes of users, secrets and members",
        ),
        ShellCommand::report(
            "security refusals",
            "",
            &Operation::Inspect(Query::Refusals),
            "requests that this node has refused",
        ),
        ShellCommand::report(
            "security door",
            "",
            &Operation::Inspect(Query::FrontDoor),
            "the ports of the front door",
        ),
        ShellCommand::new(
            "security close",
            "",
            &Operation::Update(Update::CloseFrontDoor),
            "close the front door",
        ),
        ShellCommand::report(
            "security acme",
            "",
            &Operation::Inspect(Query::Acme),
            "certificates from ACME, and why orders fail",
        ),
        ShellCommand::report(
            "user list",
            "",
            &Operation::Query(Query::Users),
            "users and their rules",
        ),
        ShellCommand::new(
            "user set",
            "NAME [RULE]...",
            &Operation::Update(Update::ShellSetUser),
            "create or change a user, as ACL SETUSER",
        ),
        ShellCommand::new(
            "user remove",
            "NAME",
            &Operation::Update(Update::DeleteUser),
            "delete a user",
        ),
    ],
    routes: &[
        item("GET", "/v1/security", &Operation::Inspect(Query::Status)),
        item("PUT", "/v1/security/lock", &Operation::Update(Update::Lock)),
        item("DELETE", "/v1/security/lock", &Operation::Update(Update::Unlock)),
        item("GET", "/v1/security/ca", &Operation::Query(Query::Authority))
            .needing(Permission::ANY),
        item("PUT", "/v1/security/key", &Operation::ReplaceKey),
        Route::new(
            "PUT",
            "/v1/security/rotation",
            &Operation::Update(Update::Rotate),
            |request, _| parameters(request, &["key"]),
        ),
        item("DELETE", "/v1/security/rotation", &Operation::Update(Update::Retire)),
        item("PUT", "/v1/security/token", &Operation::Update(Update::RotateToken)),
        item("DELETE", "/v1/security/token", &Operation::Update(Update::RetireToken)),
        item("POST", "/v1/backups/signature", &Operation::Query(Query::BackupSignature))
            .needing(Permission::BACKUP),
        item("PUT", "/v1/backups/latest", &Operation::Update(Update::BackedUp))
            .needing(Permission::BACKUP),
        Route::new("GET", "/v1/security/audit", &Operation::Query(Query::Audit), |request, _| {
            parameters(request, &["after"])
        }),
        item("GET", "/v1/security/refusals", &Operation::Inspect(Query::Refusals)),
        item("POST", "/v1/identities/NAME", &Operation::Identity).needing(Permission::ANY),
        item("GET", "/v1/users", &Operation::Query(Query::Users)),
        item("GET", "/v1/users/NAME", &Operation::Query(Query::User)),
        Route::new(
            "PUT",
            "/v1/users/NAME",
            &Operation::Update(Update::PutUser),
            |request, name| {
                let mut arguments = of_rules(request, name)?;
                let is_new = request.field("if-none-match").is_some_and(|tag| tag == "*");
                arguments.insert(1, if is_new { ONLY_NEW } else { NEW_OR_EXISTING }.into());
                Ok(arguments)
            },
        ),
        Route::new("POST", "/v1/users/NAME", &Operation::Update(Update::PostUser), of_rules),
        item("DELETE", "/v1/users/NAME", &Operation::Update(Update::DeleteUser)),
        item("GET", "/v1/secrets", &Operation::Query(Query::Secrets)),
        item("PUT", "/v1/secrets/NAME", &Operation::Update(Update::PutSecret)),
        item("DELETE", "/v1/secrets/NAME", &Operation::Update(Update::DeleteSecret)),
        item("GET", "/v1/certificates", &Operation::Query(Query::Certificates)),
        item("PUT", "/v1/certificates/NAME", &Operation::Update(Update::PutCertificate)),
        item("DELETE", "/v1/certificates/NAME", &Operation::Update(Update::DeleteCertificate)),
        item("GET", "/v1/host-names", &Operation::Query(Query::HostNames)),
        item("PUT", "/v1/host-names/NAME", &Operation::Update(Update::PutHostName)),
        item("DELETE", "/v1/host-names/NAME", &Operation::Update(Update::DeleteHostName)),
        item("GET", "/v1/client-authorities", &Operation::Query(Query::ClientAuthorities)),
        item("PUT", "/v1/client-authorities/NAME", &Operation::Update(Update::PutClientAuthority)),
        item(
            "DELETE",
            "/v1/client-authorities/NAME",
            &Operation::Update(Update::DeleteClientAuthority),
        ),
        item("GET", "/v1/server-authorities", &Operation::Query(Query::ServerAuthorities)),
        item("PUT", "/v1/server-authorities/NAME", &Operation::Update(Update::PutServerAuthority)),
        item(
            "DELETE",
            "/v1/server-authorities/NAME",
            &Operation::Update(Update::DeleteServerAuthority),
        ),
        item("GET", "/v1/front-door", &Operation::Query(Query::FrontDoor)),
        item("PUT", "/v1/front-door", &Operation::Update(Update::OpenFrontDoor)),
        item("DELETE", "/v1/front-door", &Operation::Update(Update::CloseFrontDoor)),
        item("GET", "/v1/acme", &Operation::Query(Query::Acme)),
        item("PUT", "/v1/acme", &Operation::Update(Update::PutAcmeAccount)),
        item("DELETE", "/v1/acme", &Operation::Update(Update::DeleteAcmeAccount)),
        item("PUT", "/v1/acme/hosts/NAME", &Operation::Update(Update::PutAcmeHost)),
        item("POST", "/v1/acme/hosts/NAME", &Operation::Update(Update::RenewAcmeHost)),
        item("DELETE", "/v1/acme/hosts/NAME", &Operation::Update(Update::DeleteAcmeHost)),
    ],
    ..Definition::new("security", Area::Security, ServiceId::new(13), |start| {
        Ok(Some(Box::new(Security::new(&start))))
    })
};

/// The arguments of a route to one item: its name, and the body.
fn of_item(request: &http::Request, name: &str) -> RouteArguments {
    parameters(request, &[])?;
    Ok(Vec::from([Bytes::copy_from_slice(name.as_bytes()), request.content.clone()]))
}

/// The arguments of a route that changes a user: the name, and each rule.
fn of_rules(request: &http::Request, name: &str) -> RouteArguments {
    parameters(request, &[])?;
    let body: serde_json::Value = serde_json::from_slice(&request.content).unwrap_or_default();
    let rules = body.as_object().filter(|it| it.len() == 1).and_then(|_| body["rules"].as_str());
    let rules = rules
        .ok_or_else(|| invalid(r#"expected {"rules": "RULE RULE ..."}, as for ACL SETUSER"#))?;
    let words = [name].into_iter().chain(rules.split_ascii_whitespace());
    Ok(words.map(|word| Bytes::copy_from_slice(word.as_bytes())).collect())
}
