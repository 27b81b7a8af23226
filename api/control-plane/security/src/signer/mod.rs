//! Approves, signs and cleans up CertificateSigningRequests. These need authorizers and a key, so they are not reconcilers.
//!
//! The leader approves and cleans up. Any server with the CA's key signs, a follower only after a delay; each write names the request's
//! revision, so one signature wins.

mod approver;
mod cleaner;
mod owners;
mod policy;
mod queue;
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
use eventstore::{Intent, Object, View};
use kinds::kind::Subresource;
use policy::Signer;
use serde_json::{Value, json};
use serving::CachedOwners;
use std::time::Duration;
use tokio::time::Instant;
use types::conditions;
use types::deletion::DeleteOptions;
use types::write::Operation;

/// How long a leader without the key waits for a follower, before it asks whether any can sign.
const UNSIGNED_DELAY: Duration = Duration::from_secs(2);
/// The condition of an approved request that no server can sign. Signing removes it.
const UNAVAILABLE: &str = "SignerUnavailable";
/// The condition of a request for a serving certificate that is not approved automatically. Signing removes it.
pub const APPROVAL_REQUIRED: &str = "ApprovalRequired";
const AUTO_APPROVED: &str = "AutoApproved";

pub struct Signers {
    pub api: Api,
    pub trust: CurrentTrust,
    pub connections: Connections,
    pub settings: tokio::sync::watch::Receiver<std::sync::Arc<settings::Settings>>,
}

impl Signers {
    pub fn spawn(self) -> tokio::task::AbortHandle {
        let replica = self.api.registry().replica().clone();
        apiserver::control_loop::spawn(&replica, queue::Queue::new(self))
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
        let duration = self
            .settings
            .borrow()
            .duration(&settings::table::SIGNING_DURATION);
        let (now, duration_s) = (revocations.time_of_issue(replica), duration.as_secs());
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
        let spec = &request["spec"];
        let requester = apiserver::access_log::user(
            types::json::text(&spec["username"]),
            spec["extra"][types::access::User::CREDENTIAL_ID][0].as_str(),
        );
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

/// The write path adds the times.
fn set_condition(request: &mut Value, name: &str, reason: &str, message: &str) {
    let condition = json!({"type": name, "status": "True", "reason": reason, "message": message});
    conditions::put(&mut request["status"], name, condition);
}
