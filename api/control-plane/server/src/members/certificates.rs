//! `POST /reckon/v1/certificates`: an administrator has a user's key signed. The log records who asked for which user and groups.

use super::{Settings, body, forbidden, servers};
use apiserver::access_log::UserCertificate;
use apiserver::filters::authorization;
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use apiserver::server_write;
use eventstore::{Intent, Key, Time, View};
use protocol::{CertificateRequest, NewCertificate};
use replica::Draft;
use replica::membership::stored;
use security::authority::{Authority, Issued, NODE_USER_PREFIX, NODES_GROUP, Now, SERVERS_GROUP};
use std::sync::Arc;
use types::access::Access;
use types::error::StatusError;

const NAME_BYTES_MAX: usize = 253;
const GROUPS_MAX: usize = 64;

pub(super) async fn create(
    call: &RequestContext,
    settings: &Settings,
) -> Result<Reply, StatusError> {
    let asked: CertificateRequest = body(call)?;
    validate(&asked).map_err(StatusError::bad_request)?;
    let CertificateRequest { user, groups, .. } = &asked;
    if groups
        .iter()
        .any(|group| group == types::access::User::MASTERS)
    {
        apiserver::filters::settings::require_master(call, "issue a certificate of that group")?;
    }
    // A certificate is a lasting impersonation.
    let names = groups.iter().map(|group| ("groups", group));
    for (resource, name) in names.chain([("users", user)]).collect::<Vec<_>>() {
        let access = Access::to("impersonate", "", resource, "", name);
        authorization::authorize(&call.api, &call.user, &access).await?;
    }
    let (request, ttl_s) = (&asked.certificate_request, asked.ttl_seconds);
    let signed = authority(call, settings)?
        .sign_client(request, user, groups, now(call, settings), ttl_s)
        .map_err(invalid_request)?;
    let Issued { serial, ends_s, .. } = Issued::from_pem(signed.certificate_pem.as_bytes())
        .ok_or_else(|| StatusError::internal("failed to read the new certificate"))?;
    let expires = Time::from_ms(ends_s * 1_000).to_string();
    let record = UserCertificate {
        user: user.clone(),
        groups: groups.clone(),
        expires: expires.clone(),
        key: signed.key.to_string(),
        serial: serial.clone(),
    };
    let key = UserCertificate::key(user);
    server_write::hidden(call.replica(), &mut call.request(), call.deadline, |view| {
        let expectations = vec![stored::unchanged(view, key.clone())];
        let changes = vec![stored::put(key.clone(), "UserCertificate", &record)];
        Ok(Some(Draft::objects(Intent::Create, expectations, changes)))
    })
    .await?;
    let requester = &call.user.name;
    tracing::info!(
        user,
        ?groups,
        expires,
        requester,
        "issued a user certificate"
    );
    let answer = NewCertificate {
        certificate: signed.certificate_pem,
        expires,
        serial,
        authority: settings.ca_pem(),
        servers: settings.endpoints(servers(call.replica())),
    };
    Ok(Reply::json(201, &answer))
}

fn validate(asked: &CertificateRequest) -> Result<(), String> {
    if asked.ttl_seconds == 0 {
        return Err("a certificate must last at least one second".to_owned());
    }
    if asked.groups.len() > GROUPS_MAX {
        return Err(format!("a certificate has at most {GROUPS_MAX} groups"));
    }
    for name in std::iter::once(&asked.user).chain(&asked.groups) {
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
            return Err(format!(
                "{name:?} is not a valid user or group name: use 1 to {NAME_BYTES_MAX} bytes and no control characters"
            ));
        }
        if [SERVERS_GROUP, NODES_GROUP].contains(&name.as_str())
            || name.starts_with(NODE_USER_PREFIX)
        {
            return Err(format!(
                "{name} is reserved for servers and nodes, which join with 'reckon token create'"
            ));
        }
    }
    Ok(())
}

/// The authority, if this server has its key.
pub(super) fn authority(
    call: &RequestContext,
    settings: &Settings,
) -> Result<Arc<Authority>, StatusError> {
    let authority = settings.trust.borrow().authority.clone();
    authority.ok_or_else(|| {
        StatusError::service_unavailable(format!(
            "{} cannot sign certificates because it was started without the CA's key (--ca-key): use another server, put the key back with 'reckon backup restore-keys', or join with a certificate",
            call.replica().name()
        ))
    })
}

/// The time for a new certificate.
pub(super) fn now(call: &RequestContext, settings: &Settings) -> Now {
    let revocations = settings.connections.revocations(&call.replica().view());
    revocations.time_of_issue(call.replica())
}

/// Refuses to sign a revoked key again. `key`: its digest.
pub(super) fn ensure_unrevoked(
    settings: &Settings,
    view: &View,
    key: &str,
) -> Result<(), StatusError> {
    match settings.connections.revocations(view).of_key(key) {
        None => Ok(()),
        Some(revocation) => Err(forbidden(format!(
            "this key was revoked at {} ({}): give a node a new one with 'reckon agent --rejoin', and a server an empty data directory",
            Time::from_ms(revocation.at_ms),
            revocation.target
        ))),
    }
}

pub(super) fn invalid_request(why: String) -> StatusError {
    StatusError::bad_request(format!("invalid certificate request: {why}"))
}

/// Records the certificate of a node or a server that joins.
pub(super) fn record_join(call: &RequestContext, certificate_pem: &str) {
    if let Some(issued) = Issued::describe(certificate_pem) {
        call.registry().access_log().record(
            &call.sender(),
            protocol::AccessVerb::Issue,
            &Key::new("", "", ""),
            &issued,
        );
    }
}
