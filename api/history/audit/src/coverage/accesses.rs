//! The part of a question about accesses and refusals that the servers have recorded.

use apiserver::access_log::coverage::{self, AccessQuestion, Recorded};
use apiserver::access_log::is_recorded_name;
use apiserver::coverage::unseen;
use apiserver::secrets::SECRETS;
use eventstore::View;
use protocol::{RecordSort, UnseenReason};
use replica::Replica;

use super::{Question, Span, Statement};

pub(super) fn recorded(replica: &Replica, view: &View, question: &Question) -> Recorded {
    let members = replica.node().status().members.into_iter();
    let question = AccessQuestion {
        from: question.from,
        to: question.to,
        flushed: question.flushed.clone(),
        members: members.map(|member| member.peer.name).collect(),
    };
    coverage::recorded(view, &question)
}

impl Statement {
    /// None if no part of the span is covered.
    pub(super) fn accesses(
        &mut self,
        recorded: &Recorded,
        question: &Question,
        sort: &RecordSort,
        mut span: Span,
    ) -> Option<Span> {
        if !self.is_ever_recorded(question, sort) {
            return None;
        }

        let Some(beginning) = recorded.accesses else {
            let what = "any access, because no server has begun to record them";
            self.miss(UnseenReason::Unknown, what);
            return None;
        };
        if let Some(time) = beginning.time.filter(|time| span.from < Some(*time)) {
            let what = format!("any access before {}", time.milli());
            self.miss(UnseenReason::Unknown, what);
            span.from = Some(time);
        }

        self.add_gaps(recorded, &mut span);
        let lacking = "some sorts of refusal";
        if *sort == RecordSort::Refusals && !self.limit_to_level_10(&mut span, recorded, lacking) {
            return None;
        }
        Some(span)
    }

    /// Moves the span's start to when `what` began to be recorded. False if it has not begun.
    pub(super) fn limit_to_level_10(
        &mut self,
        span: &mut Span,
        recorded: &Recorded,
        what: &str,
    ) -> bool {
        let Some(beginning) = recorded.credentials else {
            let what = format!("{what}, which no server has begun to record");
            self.miss(UnseenReason::Outside, what);
            return false;
        };
        if let Some(time) = beginning.time.filter(|time| span.from < Some(*time)) {
            let what = format!("{what} before {}", time.milli());
            self.miss(UnseenReason::Outside, what);
            span.from = Some(time);
        }
        true
    }

    /// Names the part of the question that Reckon records at no time. False if that is all of it.
    fn is_ever_recorded(&mut self, question: &Question, sort: &RecordSort) -> bool {
        let resource = question.resource();
        if *sort == RecordSort::SecretReads && resource.is_empty() {
            self.miss(UnseenReason::Outside, "reads of other objects than Secrets");
        } else if *sort == RecordSort::SecretReads && resource != SECRETS {
            self.miss(UnseenReason::Outside, format!("reads of {resource}"));
            return false;
        }

        if *sort == RecordSort::Refusals
            && let Some(user) = question.user.as_ref().filter(|it| !is_recorded_name(it))
        {
            self.miss(UnseenReason::Outside, format!("refusals of {user}"));
            return false;
        }
        true
    }

    fn add_gaps(&mut self, recorded: &Recorded, span: &mut Span) {
        let (mut lost, mut turned_off) = (Vec::new(), Vec::new());
        for (server, gap) in &recorded.gaps {
            if Some(gap.to) < span.from {
                continue;
            }
            span.gaps.push((gap.from, gap.to));

            let (from, to) = (gap.from.milli(), gap.to.milli());
            let period = format!("through {server} from {from} to {to}");
            if gap.is_off {
                turned_off.push(format!("accesses {period}"));
            } else {
                lost.push(format!("some accesses {period}"));
            }
        }
        self.unseen.extend(unseen(&UnseenReason::Gap, lost));
        self.unseen
            .extend(unseen(&UnseenReason::Unrecorded, turned_off));
    }
}
