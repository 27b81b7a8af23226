//! One exchange with a peer: each side sends its [`Summary`], and learns from the other's.
//!
//! It carries ancestry, the evidence of rollbacks, reachability, and the report of the layer above.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use seams::{NetworkError, Peer};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::TransportShared;
use super::bandwidth::transfer_time;
use super::messages::EXCHANGE;
use super::peer_table::Summary;
use crate::ancestry::{Ancestry, Lineage, compare};
use crate::membership::Rejection;
use crate::state_machine::Reporter;
use crate::term::has_id;
use crate::types::{NodeId, Position};

/// Long enough for a new connection at the longest supported round trip, and for a summary of the usual size.
const DEADLINE: Duration = Duration::from_secs(2);
/// The reporter reads the disk. If that hangs, Raft's own part of the exchange must go on.
const REPORTER_DEADLINE: Duration = Duration::from_millis(250);
/// A summary has the terms from the peer's last committed one on, and so many before it. Those show where two histories have forked, and
/// cover a peer that a restart or a rollback has set back since its last summary.
const EARLIER_TERMS: usize = 512;

#[derive(Serialize, Deserialize)]
pub(crate) struct Reply {
    summary: Summary,
    /// The result of [`Reporter::has_other_entries`] for the request.
    has_other_entries: Option<bool>,
}

/// Whether a request had the terms that the reply has shown the peer to need.
#[derive(PartialEq, Eq)]
enum Sent {
    Enough,
    TooFewTerms,
}

impl Summary {
    /// The size of its lineages beyond the usual.
    fn bytes_of_missed_terms(&self) -> usize {
        let lineages = [
            Some(&self.committed),
            self.log.as_ref(),
            self.evidence.ahead.as_ref(),
        ];
        let terms = lineages
            .into_iter()
            .flatten()
            .map(|it| it.terms().saturating_sub(EARLIER_TERMS));
        terms.sum::<usize>() * size_of::<Position>()
    }
}

/// The part of `lineage` to send to a peer, whose last summary is `theirs`. A peer that has committed nothing gets all of it.
fn terms_for(lineage: &Lineage, theirs: Option<&Summary>) -> Lineage {
    let committed = theirs.map(|it| it.committed.last().unwrap_or_default());
    lineage.since(committed.map_or(u64::MAX, |it| it.term), EARLIER_TERMS)
}

impl TransportShared {
    /// Only the refusal of an initial member's lost disk stops this node.
    pub(crate) async fn exchange(&self, peer: &Peer) -> Result<(), NetworkError> {
        if self.exchange_once(peer).await? == Sent::TooFewTerms {
            self.exchange_once(peer).await?;
        }
        Ok(())
    }

    async fn exchange_once(&self, peer: &Peer) -> Result<Sent, NetworkError> {
        let known = self.peers.get(peer.id).summary;
        let request = self.summary(known).await;
        let sent = request.committed.clone();
        let deadline = DEADLINE + transfer_time(request.bytes_of_missed_terms());

        let reply: Reply = self
            .probe(peer, EXCHANGE, request, deadline)
            .await
            .inspect_err(|error| self.stop_if_disk_was_lost(error))?;

        let summary = Arc::new(reply.summary);
        let needed = terms_for(&self.log.committed_lineage(), Some(&summary));
        let differs = self.has_other_entries(&summary).await;
        let is_too_old = summary
            .committed
            .last()
            .is_none_or(|last| sent.contains(last).is_none());
        self.learn(peer.id, summary, reply.has_other_entries.max(differs))
            .await;

        Ok(if is_too_old && needed.starts_before(&sent) {
            Sent::TooFewTerms
        } else {
            Sent::Enough
        })
    }

    /// Servers that have lost their disks and formed the cluster anew have diverged, so only the exchange can bring them this refusal.
    fn stop_if_disk_was_lost(&self, error: &NetworkError) {
        if let Some(rejection) = Rejection::from_error(error)
            && rejection.is_for_lost_disk()
            && self.is_initial_member
        {
            self.report_refusal(rejection);
        }
    }

    pub(crate) async fn answer_exchange(&self, caller: NodeId, theirs: Summary) -> Reply {
        let theirs = Arc::new(theirs);
        let has_other_entries = self.has_other_entries(&theirs).await;
        self.learn(caller, theirs.clone(), has_other_entries).await;
        Reply {
            summary: self.summary(Some(theirs)).await,
            has_other_entries,
        }
    }

    /// Answers a caller of another history without recording it, because this history has given its id to another server.
    pub(crate) async fn answer_namesake(&self, theirs: &Summary) -> Option<Reply> {
        let own = self.log.committed_lineage();
        // Servers that have lost their disks and formed the cluster anew share no term with an id, and must be refused.
        let has_common_past = own
            .fork(&theirs.committed)
            .is_some_and(|it| has_id(it.term));
        if !has_common_past || compare(&own, &theirs.committed) != Ancestry::Diverged {
            return None;
        }
        Some(Reply {
            summary: self
                .summary(Some(Arc::new(Summary {
                    report: Bytes::new(),
                    ..theirs.clone()
                })))
                .await,
            has_other_entries: None,
        })
    }

    /// Whether the sender has another history, in which this server has acknowledged entries that it now lacks.
    pub(crate) fn proves_rollback(&self, theirs: &Summary) -> bool {
        let own = self.log.committed_lineage();
        let acknowledged = theirs.evidence.members.get(&self.known_peers.me().id);
        compare(&own, &theirs.committed) == Ancestry::Diverged
            && acknowledged.is_some_and(|entry| self.log.lacks(*entry))
    }

    /// Whether the peer is known to have committed other entries than this server.
    pub(crate) fn has_diverged(&self, peer: NodeId) -> bool {
        let ancestry = self.peers.get(peer).ancestry(&self.log.committed_lineage());
        ancestry == Some(Ancestry::Diverged)
    }

    fn term(&self) -> u64 {
        self.log.vote().map_or(0, |vote| vote.leader_id().term.0)
    }

    async fn summary(&self, theirs: Option<Arc<Summary>>) -> Summary {
        let their_report = theirs.as_ref().map(|it| it.report.clone());
        let report = self
            .ask_reporter(move |reporter| reporter.report(their_report.as_deref()))
            .await;

        let part = |lineage: &Lineage| terms_for(lineage, theirs.as_deref());
        let mut evidence = self.log.evidence();
        evidence.ahead = evidence.ahead.as_ref().map(part);
        Summary {
            term: self.term(),
            committed: part(&self.log.committed_lineage()),
            log: Some(part(&self.log.with_lineage(Lineage::clone))),
            evidence,
            unreached: self.peers.unreached(),
            report: report.unwrap_or_default(),
        }
    }

    /// Asks the digests, unless the terms' ids give the answer.
    async fn has_other_entries(&self, theirs: &Arc<Summary>) -> Option<bool> {
        if theirs.committed.has_ids() && self.log.committed_lineage().has_ids() {
            return Some(false);
        }
        let report = theirs.report.clone();
        self.ask_reporter(move |reporter| reporter.has_other_entries(&report))
            .await?
    }

    async fn ask_reporter<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&dyn Reporter) -> T + Send + 'static,
    ) -> Option<T> {
        let reporter = self.reporter.clone()?;
        let asked = tokio::spawn(async move { ask(&*reporter) });
        timeout(REPORTER_DEADLINE, asked).await.ok()?.ok()
    }

    /// Without `has_other_entries`, the last finding stands.
    async fn learn(&self, peer: NodeId, theirs: Arc<Summary>, has_other_entries: Option<bool>) {
        let had_diverged = self.has_diverged(peer);
        let record = self.peers.update(peer, |record| {
            record.set_summary(theirs.clone());
            record.has_other_entries = has_other_entries.unwrap_or(record.has_other_entries);
            record.clone()
        });
        self.log.update_evidence(|evidence, own| {
            if record.ancestry(own) != Some(Ancestry::Diverged) {
                evidence.merge(own, &theirs.committed, &theirs.evidence);
            } else if !evidence.ahead.iter().any(Lineage::has_ids) {
                // Without ids, nothing shows that the evidence has not come from this peer.
                evidence.forget_beyond(own);
            }
        });
        if !had_diverged && self.has_diverged(peer) {
            tracing::error!(
                peer,
                "a peer has committed other entries than this server; ignoring it"
            );
        }
        if self.rollback.check(theirs.term) {
            // A failed write stops the node.
            let _ = self.log.flush().await;
        }
    }
}
