//! Hands a request to its service. The console, agents, peers and the plain log have paths of their own; everything else is the API.

use super::allowance::Pass;
use super::body::RequestBody;
use super::connection::Client;
use super::{Drain, Listener, browser, sign_in};
use crate::log::{self, Log};
use apiserver::Api;
use apiserver::response::Body;
use futures::future::BoxFuture;
use http::{Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use nodes::{AgentIdentity, Hub};
use raft_grpc::{PEER_PATH_PREFIX, PeerService};
use replica::Replica;
use security::Frontend;
use security::authority::SERVERS_GROUP;
use security::revocation::Connections;
use std::convert::Infallible;
use std::sync::Arc;
use tower::ServiceExt;

const AGENTS_PATH_PREFIX: &str = "/reckon.agent.v1.Agents/";

/// The services that a request can go to.
pub(crate) struct Services {
    pub replica: Replica,
    pub api: Api,
    pub frontend: tokio::sync::watch::Receiver<Arc<Frontend>>,
    pub hub: Hub,
    pub log: Log,
    pub peers: PeerService,
    pub drain: Drain,
    pub connections: Connections,
}

/// Boxed by service, because hyper moves a request's future and the API's is large.
pub(super) fn route(
    listener: &Listener,
    client: &Client,
    mut request: Request<Incoming>,
    pass: Option<Arc<Pass>>,
) -> BoxFuture<'static, Response<Body>> {
    let (services, caller) = (&listener.services, &client.caller);
    let bounded = |request: Request<Incoming>, is_timed: bool| {
        let timeout = is_timed.then_some(listener.limits.body_timeout);
        RequestBody::around(request, pass, timeout)
    };

    let frontend = services.frontend.borrow().clone();
    if let Some(provider) = &frontend.sign_in
        && request.uri().path() == sign_in::PATH
    {
        return Box::pin(sign_in::respond(provider.clone(), bounded(request, true)));
    }
    if let Some(response) = browser::respond(frontend.console.as_deref(), caller, &request) {
        return Box::pin(std::future::ready(response));
    }

    let path = request.uri().path();
    if path.starts_with(PEER_PATH_PREFIX) {
        // Without an identity the service refuses the call before it reads the body.
        if let Some(peer) = &client.peer {
            request.extensions_mut().insert(peer.identity());
        } else {
            warn_of_missing_group(listener, client);
        }
        return grpc(services.peers.clone().oneshot(request));
    }

    let takes_writes = !services.api.registry().is_mirror();
    if path.starts_with(AGENTS_PATH_PREFIX) && takes_writes {
        let certificate = caller.certificate.as_deref();
        if let Some(certificate) = certificate {
            request.extensions_mut().insert(AgentIdentity {
                common_name: certificate.common_name.clone(),
                organizations: certificate.organizations.clone(),
            });
        }
        // An agent's session is one endless request body.
        let request = bounded(request, !certificate.is_some_and(super::is_agent));
        return grpc(services.hub.service().oneshot(request));
    }
    if path.starts_with(log::PATH_PREFIX) && takes_writes {
        request.extensions_mut().insert(caller.clone());
        return grpc(services.log.service().oneshot(bounded(request, true)));
    }

    let request = bounded(request, false).map(BodyExt::boxed_unsync);
    services.api.handle(request, caller.clone())
}

/// A response without a body, for a request that the listener does not admit.
pub(super) fn refuse(code: StatusCode) -> BoxFuture<'static, Response<Body>> {
    let mut response = Response::new(Body::default());
    *response.status_mut() = code;
    if code == StatusCode::TOO_MANY_REQUESTS {
        response.headers_mut().insert(header::RETRY_AFTER, 1.into());
    }
    Box::pin(std::future::ready(response))
}

fn grpc(
    answer: impl Future<Output = Result<Response<tonic::body::Body>, Infallible>> + Send + 'static,
) -> BoxFuture<'static, Response<Body>> {
    Box::pin(async {
        let Ok(response) = answer.await;
        response.map(|body| body.map_err(std::io::Error::other).boxed_unsync())
    })
}

fn warn_of_missing_group(listener: &Listener, client: &Client) {
    let address = client.caller.address;
    if let Some(certificate) = &client.caller.certificate
        && let Some(suppressed) = listener
            .warnings
            .admit(address.ip(), certificate.common_name.clone())
    {
        tracing::warn!(
            remote = %address,
            common_name = ?certificate.common_name,
            organizations = ?certificate.organizations,
            suppressed,
            "rejected peer: its certificate lacks O={SERVERS_GROUP}"
        );
    }
}
