//! Asks the members which certificate each has, and whether it can sign.

use crate::authority::{CurrentTrust, Issued};
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use replica::Replica;
use seams::{ByteStream, Handler, Peer, PeerIdentity, Refusal, RefusalCode};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

const METHOD: &str = "certificate";
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// It has the CA's key.
    pub signs: bool,
    pub certificate: Option<Issued>,
}

#[derive(Clone, Debug)]
pub enum Answer {
    Report(Report),
    Unreachable,
}

#[derive(Clone, Debug)]
pub struct Member {
    pub name: String,
    pub is_voter: bool,
    pub answer: Answer,
}

impl Member {
    pub fn report(&self) -> Option<&Report> {
        match &self.answer {
            Answer::Report(report) => Some(report),
            Answer::Unreachable => None,
        }
    }
}

/// Answers the others from now on.
pub fn listen(replica: &Replica, trust: CurrentTrust) {
    replica.node().handle(METHOD, Arc::new(Reporter(trust)));
}

/// Every member, this server included.
pub async fn ask_all(replica: &Replica, trust: &CurrentTrust) -> Vec<Member> {
    let members = replica.node().status().members;
    let asked = members.iter().map(|member| async move {
        let answer = if member.peer.name == replica.name() {
            Answer::Report(report(trust))
        } else {
            ask(replica, &member.peer).await
        };
        Member {
            name: member.peer.name.clone(),
            is_voter: member.voter,
            answer,
        }
    });
    join_all(asked).await
}

async fn ask(replica: &Replica, peer: &Peer) -> Answer {
    let called = replica.node().call(peer, METHOD, Bytes::new(), TIMEOUT);
    match called.await {
        Ok(body) => serde_json::from_slice(&body).map_or(Answer::Unreachable, Answer::Report),
        Err(_) => Answer::Unreachable,
    }
}

fn report(trust: &CurrentTrust) -> Report {
    let trust = trust.borrow();
    Report {
        signs: trust.authority.is_some(),
        certificate: trust.own.clone(),
    }
}

struct Reporter(CurrentTrust);

#[async_trait]
impl Handler for Reporter {
    async fn call(&self, _: &PeerIdentity, _: &str, _: Bytes) -> Result<Bytes, Refusal> {
        let body = serde_json::to_vec(&report(&self.0));
        body.map(Bytes::from)
            .map_err(|error| Refusal::new(RefusalCode::Failed, error.to_string()))
    }

    async fn stream(&self, _: &PeerIdentity, _: &str, _: Bytes) -> Result<ByteStream, Refusal> {
        Err(Refusal::new(RefusalCode::UnknownMethod, "not a stream"))
    }
}
