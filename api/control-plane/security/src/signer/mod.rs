//! Approves, signs and cleans up CertificateSigningRequests. These need authorizers and a key, so they are not reconcilers.
//!
//! The leader approves and cleans up. Any server with the CA's key signs, a follower only after a delay; each write names the request's
//! revision, so one signature wins.

mod approver;
mod cleaner;
mod owners;
mod policy;
mod serving;
#[cfg(test)]
mod tests;

use crate::authority::CurrentTrust;
use crate::peer_certificates;
use crate::revocation::Connections;
use apiserver::Api;
use apiserver::registry::Plan;
use apiserver::server_write;
use base64::{Engine, engine::general_purpose::STANDARD};
use eventstore::{Intent, Key, Object, Time, View};
use kinds::kind::Subresource;
use kinds::resources::certificates::request::RESOURCE;
use policy::Signer;
use serde_json::{Value, json};
use serving::CachedOwners;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use types::conditions;
use types::deletion::DeleteOptions;
use types::write::Operation;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a follower leaves an approved request to the leader.
const FOLLOWER_DELAY: Duration = Duration::from_millis(500);
/// How long a leader without the key waits for a follower, before it asks whether any can sign.
const UNSIGNED_DELAY: Duration = Duration::from_secs(2);
/// A request that could not be handled is tried again after as long as it has waited, within these bounds.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Requests handled in one pass.
const BATCH_MAX: usize = 100;
/// The condition of an approved request that no server can sign. Signing removes it.
const UNAVAILABLE: &str = "SignerUnavailable";
/// The condition of a request for a serving certificate that is not approved automatically. Signing removes it.
pub const APPROVAL_REQUIRED: &str = "ApprovalRequired";
const AUTO_APPROVED: &str = "AutoApproved";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// A node's client certificate, which may be approved automatically.
    Pending,
    /// The same for its serving certificate.
    PendingServing,
    Approved(Signer),
    /// It is finished, or waits for someone else.
    Other,
}

/// What one revision of a request needs, so that it is decoded once.
struct Tracked {
    revision: u64,
    stage: Stage,
    delete_at: Option<Time>,
    seen: Instant,
    retry_at: Instant,
}

pub struct Signers {
    pub api: Api,
    pub trust: CurrentTrust,
    pub connections: Connections,
    /// The longest lifetime of a certificate, in seconds.
    pub duration_s: u64,
    pub has_load_balancer: bool,
}

impl Signers {
    /// Never returns.
    pub async fn run(self) {
        let replica = self.api.registry().replica();
        let (mut tracked, mut revision, mut step) = (BTreeMap::new(), 0, 0);
        loop {
            sleep(POLL_INTERVAL).await;
            let leads = replica.node().status().leads();
            let has_key = self.trust.borrow().authority.is_some();
            if !(leads || has_key) || replica.fenced().is_some() {
                continue;
            }
            let view = replica.view();
            if view.settings.calendar.last_step() != step {
                (tracked, revision, step) =
                    (BTreeMap::new(), 0, view.settings.calendar.last_step());
            }
            let log_time = replica.clock().plus_ms(view.settings.calendar.offset_ms());
            if view.last_change(RESOURCE) != revision {
                revision = view.last_change(RESOURCE);
                tracked = track(&view, tracked, log_time);
            }
            let now = Instant::now();
            let is_expired = |it: &Tracked| leads && it.delete_at.is_some_and(|at| at <= log_time);
            let needs_work = |it: &Tracked| match it.stage {
                Stage::Pending | Stage::PendingServing => leads,
                Stage::Approved(_) if leads => has_key || now >= it.seen + UNSIGNED_DELAY,
                Stage::Approved(_) => now >= it.seen + FOLLOWER_DELAY,
                Stage::Other => false,
            };
            let due: Vec<(&Key, &mut Tracked)> = tracked
                .iter_mut()
                .filter(|(_, it)| it.retry_at <= now && (is_expired(it) || needs_work(it)))
                .take(BATCH_MAX)
                .collect();
            // Asked at most once in a pass.
            let (mut any_signs, owners) = (None, CachedOwners::new());
            for (key, request) in due {
                request.retry_at = now + (now - request.seen).clamp(RETRY_MIN, RETRY_MAX);
                let Some(object) = view.get(key) else {
                    continue;
                };
                let result = match request.stage {
                    _ if is_expired(request) => self.delete(object).await,
                    Stage::Pending => self.approve(object).await,
                    Stage::PendingServing => self.approve_serving(object, &owners).await,
                    Stage::Approved(signer) if has_key => self.sign(object, signer, &owners).await,
                    Stage::Approved(_) => self.report_unsigned(object, &mut any_signs).await,
                    Stage::Other => Ok(()),
                };
                // Another server may have been first.
                let current = replica.view().get(key).map(|object| object.revision());
                if let Err(error) = result
                    && current == Some(request.revision)
                {
                    let name = &*key.name;
                    tracing::warn!(name, error, "failed to handle a signing request; retrying");
                }
            }
        }
    }

    async fn approve(&self, object: &Object) -> Result<(), String> {
        let mut request = object.to_value();
        let Some(message) = approver::review(self.api.state(), &request["spec"]).await else {
            return Ok(());
        };
        set_condition(&mut request, "Approved", AUTO_APPROVED, message);
        let (operation, part) = (Operation::Update(request), Some(Subresource::Approval));
        self.write(object, "approve a node's request", operation, part)
            .await
    }

    async fn sign(
        &self,
        object: &Object,
        signer: Signer,
        owners: &CachedOwners,
    ) -> Result<(), String> {
        let replica = self.api.registry().replica();
        // A lagging server must not miss a revocation.
        let view = replica.linearizable(Instant::now() + UNSIGNED_DELAY).await;
        let view = view.map_err(|error| error.to_string())?;
        let revocations = self.connections.revocations(&view);
        let authority = self.trust.borrow().authority.clone();
        let authority = authority.ok_or("this server has no CA key")?;
        let mut request = object.to_value();
        let (now, duration_s) = (revocations.time_of_issue(replica), self.duration_s);
        let mut signed =
            policy::ensure_unrevoked(&request["spec"], object.stamps.created, &revocations)
                .and_then(|()| signer.sign(&request["spec"], &authority, duration_s, now));
        if signer == Signer::NodeServing && signed.is_ok() {
            signed = self.vet_serving(&request, owners).await?.and(signed);
        }
        conditions::remove(&mut request["status"], UNAVAILABLE);
        conditions::remove(&mut request["status"], APPROVAL_REQUIRED);
        let issued = signed
            .as_ref()
            .ok()
            .and_then(|pem| crate::authority::Issued::describe(pem));
        let requester =
            apiserver::access_log::user(types::json::text(&request["spec"]["username"]));
        let what = match signed {
            Ok(certificate) => {
                request["status"]["certificate"] = STANDARD.encode(certificate).into();
                "sign a certificate"
            }
            Err(why) => {
                set_condition(&mut request, "Failed", "SignerValidationFailure", &why);
                "refuse to sign a certificate"
            }
        };
        self.write(object, what, Operation::Status(request), None)
            .await?;
        if let Some(issued) = issued {
            self.api.registry().access_log().record(
                &requester,
                protocol::AccessVerb::Issue,
                &object.key,
                &issued,
            );
        }
        Ok(())
    }

    async fn report_unsigned(
        &self,
        object: &Object,
        any_signs: &mut Option<bool>,
    ) -> Result<(), String> {
        let mut request = object.to_value();
        if conditions::find(&request["status"], UNAVAILABLE).is_some() {
            return Ok(());
        }
        if any_signs.is_none() {
            let replica = self.api.registry().replica();
            let members = peer_certificates::ask_all(replica, &self.trust).await;
            let mut reports = members.iter().filter_map(|member| member.report());
            *any_signs = Some(reports.any(|report| report.signs));
        }
        if *any_signs == Some(true) {
            return Ok(());
        }
        let message = "No reachable server has the CA's key. The request is signed when a server runs with --ca-key.";
        set_condition(&mut request, UNAVAILABLE, "NoSigningKey", message);
        let operation = Operation::Status(request);
        self.write(object, "report that no server can sign", operation, None)
            .await
    }

    async fn delete(&self, object: &Object) -> Result<(), String> {
        let operation = Operation::Delete(DeleteOptions {
            resource_version: Some(object.revision().to_string()),
            ..DeleteOptions::default()
        });
        self.write(object, "remove an old signing request", operation, None)
            .await
    }

    async fn write(
        &self,
        object: &Object,
        what: &str,
        operation: Operation,
        part: Option<Subresource>,
    ) -> Result<(), String> {
        let registry = self.api.registry();
        let mut planner = |_: &View| {
            let mut write = registry.resolve(object.key.clone(), operation.clone())?;
            write.part = part;
            let intent = Intent::Reconcile { what: what.into() };
            Ok(Plan {
                cause: Some(object.revision()),
                ..Plan::new(intent, vec![write])
            })
        };
        let written = server_write::objects(registry, &mut planner).await;
        written.map_err(|error| error.to_string())
    }
}

fn track(view: &View, mut known: BTreeMap<Key, Tracked>, time: Time) -> BTreeMap<Key, Tracked> {
    let now = Instant::now();
    let tracked = view.list(RESOURCE, None).map(|object| {
        let same = known.remove(&object.key);
        let same = same.filter(|known| known.revision == object.revision());
        let tracked = same.unwrap_or_else(|| {
            let request = object.to_value();
            let rebase = |stored| view.settings.calendar.rebase(stored, &object.stamps, time);
            let delete_at = cleaner::delete_at(&request["status"], object.stamps.created, rebase);
            Tracked {
                revision: object.revision(),
                stage: stage(&request),
                delete_at: delete_at.filter(|_| !object.is_terminating()),
                seen: now,
                retry_at: now,
            }
        });
        (object.key.clone(), tracked)
    });
    tracked.collect()
}

fn stage(request: &Value) -> Stage {
    let status = &request["status"];
    let has = |name| conditions::find(status, name).is_some();
    match Signer::of(&request["spec"]) {
        _ if has("Denied") || has("Failed") || !status["certificate"].is_null() => Stage::Other,
        Some(signer) if has("Approved") => Stage::Approved(signer),
        Some(Signer::NodeClient) => Stage::Pending,
        Some(Signer::NodeServing) if !has(APPROVAL_REQUIRED) => Stage::PendingServing,
        _ => Stage::Other,
    }
}

/// The write path adds the times.
fn set_condition(request: &mut Value, name: &str, reason: &str, message: &str) {
    let condition = json!({"type": name, "status": "True", "reason": reason, "message": message});
    conditions::put(&mut request["status"], name, condition);
}
