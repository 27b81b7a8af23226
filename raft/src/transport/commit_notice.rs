//! Sends a new commit index to a follower without asking for a response.
//!
//! The response would say nothing new, wake both servers, and delay the next entries by a round trip. openraft gets none either, so
//! a notice never counts towards a quorum or a lease. If it is lost, the next heartbeat carries the commit index.

use futures::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;

use crate::types::Types;

type Request = AppendEntriesRequest<Types>;

/// Yields the requests that need a response, and those that `notify` declines. Poll it only after the last one was acknowledged.
pub(super) fn without_notices(
    requests: impl Stream<Item = Request> + Unpin,
    notify: impl Fn(&Request) -> bool,
) -> impl Stream<Item = Request> + Unpin {
    let mut acknowledged = None;
    requests.filter(move |request| {
        let follows_entries = acknowledged.is_some() && request.prev_log_id == acknowledged;
        let is_sent = follows_entries && request.entries.is_empty() && notify(request);
        if let Some(last) = request.entries.last() {
            acknowledged = Some(last.log_id);
        }
        std::future::ready(!is_sent)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::term::Term;
    use crate::types::{Entry, LogId, Position, Vote};
    use openraft::entry::RaftEntry;

    fn request((previous, last): (u64, u64)) -> Request {
        let id = |index| LogId::from(Position { term: 1, index });
        Request {
            vote: Vote::new(Term(1), 1),
            prev_log_id: Some(id(previous)),
            entries: (previous + 1..=last)
                .map(|index| Entry::new_blank(id(index)))
                .collect(),
            leader_commit: Some(id(previous)),
        }
    }

    #[tokio::test]
    async fn only_an_empty_request_after_acknowledged_entries_is_a_notice() {
        for (what, ranges, can_notify, calls) in [
            ("a heartbeat or a probe", &[(3, 3), (3, 3)][..], true, 2),
            (
                "commits",
                &[(3, 5), (5, 5), (5, 5), (5, 6), (6, 6)],
                true,
                2,
            ),
            ("another position", &[(3, 5), (4, 4)], true, 2),
            ("no open stream", &[(3, 5), (5, 5)], false, 2),
        ] {
            let requests = futures::stream::iter(ranges.iter().copied().map(request));
            let left = without_notices(requests, |_| can_notify);
            assert_eq!(left.count().await, calls, "{what}");
        }
    }
}
