//! Approves and vets the requests for nodes' serving certificates, by the rules of `owners`.

use super::owners::{Owners, Verdict};
use super::{APPROVAL_REQUIRED, AUTO_APPROVED, Signers, UNSIGNED_DELAY, policy, set_condition};
use crate::authority::NODE_USER_PREFIX;
use crate::authority::request::canonical_host;
use crate::node_addresses::Record;
use crate::peer_certificates;
use apiserver::server_write;
use eventstore::{Intent, Object};
use kinds::kind::Subresource;
use replica::Draft;
use replica::membership::stored;
use serde_json::Value;
use tokio::sync::OnceCell;
use tokio::time::Instant;
use types::conditions;
use types::write::Operation;

/// Read at most once in a pass over the requests.
pub(super) type CachedOwners = OnceCell<Owners>;

impl Signers {
    /// Approves a node's request for its own addresses, and otherwise says in a condition why not.
    pub(super) async fn approve_serving(
        &self,
        object: &Object,
        owners: &CachedOwners,
    ) -> Result<(), String> {
        let mut request = object.to_value();
        if let Verdict::NeedsApproval(why) | Verdict::Never(why) =
            self.judge(&request["spec"], owners).await
        {
            set_condition(&mut request, APPROVAL_REQUIRED, "AddressNotVerified", &why);
            return self
                .write(
                    object,
                    "ask for an approval",
                    Operation::Status(request),
                    None,
                )
                .await;
        }
        set_condition(
            &mut request,
            "Approved",
            AUTO_APPROVED,
            "The node joined from these addresses, or they were approved before.",
        );
        self.write(
            object,
            "approve a node's request",
            Operation::Update(request),
            Some(Subresource::Approval),
        )
        .await
    }

    /// The inner error says why an approved request has failed. An administrator's approval is recorded for the renewals.
    pub(super) async fn vet_serving(
        &self,
        request: &Value,
        owners: &CachedOwners,
    ) -> Result<Result<(), String>, String> {
        let is_automatic = conditions::find(&request["status"], "Approved")
            .is_some_and(|it| it["reason"] == AUTO_APPROVED);
        match self.judge(&request["spec"], owners).await {
            Verdict::Own => return Ok(Ok(())),
            Verdict::NeedsApproval(_) if !is_automatic => {}
            Verdict::NeedsApproval(why) | Verdict::Never(why) => return Ok(Err(why)),
        }
        let ((node, approved), replica) = (
            policy::served_hosts(&request["spec"])?,
            self.api.registry().replica(),
        );
        let written = server_write::hidden(
            replica,
            &mut server_write::request(replica),
            Instant::now() + UNSIGNED_DELAY,
            |view| {
                let record = Record {
                    approved: approved.clone(),
                    ..Record::read(view, &node)
                };
                let intent = Intent::Reconcile {
                    what: format!("record the approved addresses of node {node}").into(),
                };
                Ok(Some(Draft::objects(
                    intent,
                    vec![stored::unchanged(view, Record::key(&node))],
                    vec![record.put(&node)],
                )))
            },
        )
        .await;
        written.map(Ok).map_err(|error| error.message)
    }

    async fn judge(&self, spec: &Value, owners: &CachedOwners) -> Verdict {
        let (node, hosts) = match policy::served_hosts(spec) {
            Ok(found) => found,
            Err(why) => return Verdict::Never(why),
        };
        let owners = owners.get_or_init(|| self.owners()).await;
        let record = Record::read(&self.api.registry().replica().view(), &node);
        let requester = if spec["username"] == format!("{NODE_USER_PREFIX}{node}") {
            Verdict::Own
        } else {
            Verdict::NeedsApproval(format!("node {node} did not make this request"))
        };
        hosts
            .iter()
            .map(|host| owners.judge(&node, &record, host))
            .fold(requester, Verdict::max)
    }

    async fn owners(&self) -> Owners {
        let replica = self.api.registry().replica();
        let members = peer_certificates::ask_all(replica, &self.trust).await;
        let has_load_balancer = !self
            .settings
            .borrow()
            .is_on(&settings::table::NO_LOAD_BALANCER);
        let mut owners = seams::blocking(|| Owners::read(&replica.view(), has_load_balancer));
        let certificates = members
            .iter()
            .filter_map(|member| member.report()?.certificate.as_ref());
        owners
            .of_api
            .extend(certificates.flat_map(|it| it.hosts.clone()));
        for peer in replica
            .node()
            .status()
            .members
            .into_iter()
            .map(|member| member.peer)
        {
            let host = peer
                .address
                .rsplit_once(':')
                .map_or(&*peer.address, |(host, _)| host);
            owners
                .servers
                .extend([host, &peer.name].map(canonical_host));
        }
        owners
    }
}
