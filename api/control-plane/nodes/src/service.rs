//! The gRPC shell of the hub: who calls, and a stream each way. It decides nothing.

use super::Hub;
use super::identity::AgentIdentity;
use super::outbound::outbound;
use super::session::SessionEnd;
use agent_protocol::proto::agents_server::{Agents, AgentsServer};
use agent_protocol::proto::{
    AccessRequest, AccessReview, AgentMessage, ClusterUpdate, MirrorPodRequest, MirrorPodResponse,
    ServerMessage, StorageRequest, StorageResponse, Token, TokenKeys, TokenKeysRequest,
    TokenRequest, TunnelFrame, WatchClusterRequest, tunnel_frame,
};
use agent_protocol::tunnel::until_error;
use apiserver::service_accounts::ServiceAccounts;
use futures::{Stream, StreamExt};
use std::pin::Pin;
use std::time::Duration;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// A pod of 3 MiB, and room.
const MESSAGE_BYTES_MAX: usize = 8 << 20;
/// How long a `Tunnel` call may take to name its tunnel.
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_secs(10);

impl Hub {
    /// To be mounted at `/reckon.agent.v1.Agents`.
    pub fn service(&self) -> AgentsServer<Self> {
        AgentsServer::new(self.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn service_accounts(&self) -> Result<&ServiceAccounts, Status> {
        let accounts = self.0.service_accounts.get().map(|accounts| &**accounts);
        accounts.ok_or_else(|| Status::unavailable("the server is starting"))
    }
}

#[tonic::async_trait]
impl Agents for Hub {
    type SessionStream = Pin<Box<dyn Stream<Item = Result<ServerMessage, Status>> + Send>>;
    type WatchClusterStream = Pin<Box<dyn Stream<Item = Result<ClusterUpdate, Status>> + Send>>;
    type TunnelStream = Pin<Box<dyn Stream<Item = Result<TunnelFrame, Status>> + Send>>;

    async fn tunnel(
        &self,
        request: Request<Streaming<TunnelFrame>>,
    ) -> Result<Response<Self::TunnelStream>, Status> {
        let identity = identity(&request)?;
        if identity.node().is_none() {
            return Err(Status::permission_denied(
                "the certificate does not belong to a node",
            ));
        }
        let mut frames = until_error(request.into_inner());
        let first = tokio::time::timeout(FIRST_FRAME_TIMEOUT, frames.next()).await;
        let first = first.ok().flatten().and_then(|frame| frame.kind);
        let Some(tunnel_frame::Kind::Accept(accept)) = first else {
            return Err(Status::invalid_argument("expected a TunnelAccept"));
        };
        let to_agent = self.accept_tunnel(&identity, &accept, frames);
        let to_agent = to_agent.ok_or_else(|| Status::not_found("this node has no such tunnel"))?;
        Ok(Response::new(Box::pin(to_agent.map(Ok))))
    }

    async fn watch_cluster(
        &self,
        request: Request<WatchClusterRequest>,
    ) -> Result<Response<Self::WatchClusterStream>, Status> {
        let identity = identity(&request)?;
        let updates = super::cluster_watch::open(
            self.replica(),
            &self.0.ranges,
            &identity,
            request.get_ref(),
        )
        .await?;
        Ok(Response::new(updates))
    }

    async fn storage(
        &self,
        request: Request<StorageRequest>,
    ) -> Result<Response<StorageResponse>, Status> {
        let identity = identity(&request)?;
        let response = self.serve_storage(&identity, request.into_inner()).await;
        response.map(Response::new)
    }

    async fn issue_token(&self, request: Request<TokenRequest>) -> Result<Response<Token>, Status> {
        let (accounts, identity) = (self.service_accounts()?, identity(&request)?);
        let token = super::tokens::issue(accounts, &identity, request.get_ref()).await?;
        Ok(Response::new(token))
    }

    async fn review_access(
        &self,
        request: Request<AccessRequest>,
    ) -> Result<Response<AccessReview>, Status> {
        self.review(&identity(&request)?, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn write_mirror_pod(
        &self,
        request: Request<MirrorPodRequest>,
    ) -> Result<Response<MirrorPodResponse>, Status> {
        self.write_mirror(&identity(&request)?, request.get_ref())
            .await?;
        Ok(Response::new(MirrorPodResponse {}))
    }

    async fn list_token_keys(
        &self,
        request: Request<TokenKeysRequest>,
    ) -> Result<Response<TokenKeys>, Status> {
        super::tokens::list_keys(self.service_accounts()?, &identity(&request)?).map(Response::new)
    }

    async fn session(
        &self,
        request: Request<Streaming<AgentMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let identity = identity(&request)?;
        let (sender, receiver) = outbound();
        // A message that can't be read ends the stream, and with it the session.
        let inbound = request
            .into_inner()
            .take_while(|message| futures::future::ready(message.is_ok()))
            .filter_map(|message| async { message.ok() });
        let hub = self.clone();
        tokio::spawn(async move {
            let end = hub.serve(identity, Box::pin(inbound), sender).await;
            match end {
                SessionEnd::Closed => tracing::debug!("an agent closed its session"),
                other => tracing::info!(reason = %other, "a session ended"),
            }
        });
        Ok(Response::new(Box::pin(
            ReceiverStream::new(receiver).map(Ok),
        )))
    }
}

fn identity<T>(request: &Request<T>) -> Result<AgentIdentity, Status> {
    let identity = request.extensions().get::<AgentIdentity>().cloned();
    identity.ok_or_else(|| Status::unauthenticated("an agent's client certificate is required"))
}
