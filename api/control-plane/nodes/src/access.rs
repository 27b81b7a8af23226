//! Authenticates and authorizes the clients of an agent's kubelet port, as TokenReview and SubjectAccessReview do for a kubelet.

use super::{AgentIdentity, Hub};
use agent_protocol::proto::{AccessRequest, AccessReview};
use apiserver::filters::{authenticate, authorization};
use apiserver::request::Caller;
use apiserver::{Api, ApiState};
use http::{HeaderMap, HeaderValue, header};
use security::authority::Issued;
use security::revocation::Connections;
use security::tls;
use std::sync::{Arc, Weak};
use tonic::Status;
use types::access::{Access, Decision};

const MAX_SUBRESOURCES: usize = 2;

/// Weak, because the API holds the hub.
pub(super) struct Reviewer(Weak<ApiState>, Connections);

impl Hub {
    /// Only the first call has an effect.
    pub fn review_access_with(&self, api: &Api, connections: Connections) {
        self.0
            .reviewer
            .get_or_init(|| Reviewer(api.weak_state(), connections));
    }

    pub(super) async fn review(
        &self,
        identity: &AgentIdentity,
        request: AccessRequest,
    ) -> Result<AccessReview, Status> {
        let node = identity.node().ok_or_else(|| {
            Status::permission_denied("the certificate does not belong to a node")
        })?;
        let reviewer = self
            .0
            .reviewer
            .get()
            .and_then(|it| Some((it.0.upgrade()?, &it.1)));
        let (api, connections) =
            reviewer.ok_or_else(|| Status::unavailable("the server is starting or stopping"))?;
        let (mut caller, der) = (
            Caller::new(([0; 4], 0).into(), None),
            &request.certificate[..],
        );
        if let Some(certificate) = Issued::from_der(der) {
            if connections
                .revocations(&self.replica().view())
                .find(&certificate)
                .is_some()
            {
                return Ok(AccessReview::default());
            }
            caller.certificate = tls::client_certificate(&der.into()).map(Arc::new);
            caller.credential = Some(Arc::new(tls::credential(der)));
        }
        let headers = HeaderMap::from_iter(
            HeaderValue::from_bytes(&request.authorization).map(|it| (header::AUTHORIZATION, it)),
        );
        let Ok(Some(user)) = authenticate(&api, &caller, &headers).await else {
            return Ok(AccessReview::default());
        };
        for subresource in request.subresources.iter().take(MAX_SUBRESOURCES) {
            let access = Access::to("get", "", &format!("nodes/{subresource}"), "", node);
            match authorization::decide_confirmed(&api, &user, &access).await {
                Decision::Allow(_) => {
                    return Ok(AccessReview {
                        user: user.name,
                        is_allowed: true,
                    });
                }
                Decision::Error(why) | Decision::Unconfirmed(why) => {
                    return Err(Status::unavailable(why));
                }
                Decision::Deny(_) | Decision::NoOpinion(_) => {}
            }
        }
        Ok(AccessReview {
            user: user.name,
            is_allowed: false,
        })
    }
}
