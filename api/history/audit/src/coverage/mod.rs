//! States what an answer has searched, from the log's record of what was recorded. See docs/reference/audit.md.
//!
//! Whatever is not known to be covered is outside, and the part of the question that reaches there is named. `extent` has the span of
//! history itself, and `accesses` what the servers have recorded within it.

mod accesses;
mod extent;

use std::collections::{BTreeMap, BTreeSet};

use admission::rbac;
use apiserver::coverage::{self, Point};
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use eventstore::{Key, LEASES, Time, View};
use eventstore_disk::Store;
use protocol::{Coverage, RecordSort, Searched, SourceTime, Unseen, UnseenReason};
use types::error::StatusError;

use extent::Extent;
pub(crate) use extent::time_of;

pub(crate) struct Question {
    /// An empty part of a key stands for all.
    pub objects: Vec<Key>,
    pub sorts: Vec<RecordSort>,
    /// None for all time.
    pub from: Option<Time>,
    pub to: Time,
    /// The same period, for a mirror's gaps.
    pub points: [Point; 2],
    pub user: Option<String>,
    pub names_credential: bool,
    pub ends_by_time_of_writing: bool,
    /// The servers that have written all their accesses for this answer.
    pub flushed: BTreeSet<String>,
}

#[derive(Default)]
pub(crate) struct Statement {
    searched: Vec<Searched>,
    unseen: Vec<Unseen>,
}

/// The part of a question's period in which one sort of record is covered.
#[derive(Clone)]
struct Span {
    from: Option<Time>,
    gaps: Vec<(Time, Time)>,
}

impl Question {
    /// With no filter by the sender.
    pub fn new(objects: Vec<Key>, sort: RecordSort, from: Option<Time>, to: Time) -> Self {
        Self {
            objects,
            sorts: vec![sort],
            from,
            to,
            points: [
                from.map_or(Point::Revision(0), Point::Time),
                Point::Time(to),
            ],
            user: None,
            names_credential: false,
            ends_by_time_of_writing: false,
            flushed: BTreeSet::new(),
        }
    }

    /// An empty namespace stands for all.
    pub fn of_rights(namespace: &str, from: Option<Time>, to: Time) -> Self {
        let objects = rbac::RESOURCES.map(|resource| Key::new(resource, namespace, ""));
        Self::new(objects.into(), RecordSort::Rights, from, to)
    }

    /// Empty for all.
    fn resource(&self) -> &str {
        self.objects.first().map_or("", |key| &key.resource)
    }
}

impl Statement {
    pub fn add(&mut self, call: &RequestContext, question: &Question) -> Result<(), StatusError> {
        let replica = call.replica();
        let (store, view) = (replica.store(), replica.view());
        let extent = Extent::of(store, &view, question).map_err(past_error)?;
        let recorded = accesses::recorded(replica, &view, question);

        let mut span = self.within(&extent, question);
        if question.names_credential {
            if extent.mirror.is_some() {
                self.miss(UnseenReason::Scope, "the credentials of its source");
                return Ok(());
            }
            if !self.limit_to_level_10(&mut span, &recorded, "the ids of credentials") {
                return Ok(());
            }
        }

        for sort in &question.sorts {
            if matches!(sort, RecordSort::Changes | RecordSort::Rights) {
                let mut searched = self.changes(&extent, question, sort, span.clone());
                searched.begins_later = self.shorter_retentions(store, &view, question, &span);
                self.searched.push(searched);
            } else if extent.mirror.is_some() {
                self.miss(UnseenReason::Scope, "accesses and refusals in its source");
            } else if let Some(span) = self.accesses(&recorded, question, sort, span.clone()) {
                self.searched.push(span.into_searched(sort, question));
            }
        }
        Ok(())
    }

    /// Adds what is outside to an answer's list, and returns what was searched.
    pub fn finish(self, unseen: &mut Vec<Unseen>) -> Coverage {
        for one in self.unseen {
            if !unseen.contains(&one) {
                unseen.push(one);
            }
        }
        Coverage::new(self.searched)
    }

    fn miss(&mut self, reason: UnseenReason, what: impl Into<String>) {
        let what = what.into();
        self.unseen.push(Unseen { reason, what });
    }

    /// The part of the question for which there is any history.
    fn within(&mut self, extent: &Extent, question: &Question) -> Span {
        let mut span = Span {
            from: question.from,
            gaps: extent.lost.clone(),
        };
        if let Some(start) = &extent.start
            && question.from < Some(start.time)
        {
            span.from = Some(start.time);
            self.unseen.push(start.outside.clone());
        }

        let lost = extent.lost.iter().map(|(from, to)| {
            let (from, to) = (from.milli(), to.milli());
            format!("the time from {from} until the recovery or fork at {to}")
        });
        let lost = coverage::unseen(&UnseenReason::Gap, lost.collect());
        self.unseen.extend(lost);
        span
    }

    fn changes(
        &mut self,
        extent: &Extent,
        question: &Question,
        sort: &RecordSort,
        mut span: Span,
    ) -> Searched {
        let Some(mirror) = &extent.mirror else {
            let mut searched = span.into_searched(sort, question);
            searched.by_time_of_writing = false;
            return searched;
        };

        for objects in &question.objects {
            self.unseen.extend(mirror.missing(objects, question.points));
            for gap in mirror.lossy_gaps(objects, question.points) {
                let end = gap.to.map_or(question.to, |(time, _)| time);
                span.gaps.push((gap.from.0, end));
            }
        }
        if question.user.is_some() {
            return span.into_searched(&RecordSort::AttributedChanges, question);
        }
        span.into_searched(sort, question)
    }

    /// In a search of all kinds, the resources whose own retention has pruned a part of the span.
    fn shorter_retentions(
        &mut self,
        store: &Store,
        view: &View,
        question: &Question,
        span: &Span,
    ) -> BTreeMap<String, String> {
        let begins = |horizon: u64| {
            let is_shorter = horizon > view.retention.horizon();
            let time = is_shorter.then(|| time_of(store, horizon))?;
            (span.from < Some(time)).then(|| time.milli())
        };

        let mut later = BTreeMap::new();
        if question.resource().is_empty() {
            for (resource, horizon) in view.retention.resources() {
                later.extend(begins(horizon).map(|time| (resource.to_string(), time)));
            }
        }
        if question.resource() == LEASES
            && let Some(time) = begins(view.retention.renewals_horizon())
        {
            self.miss(UnseenReason::Pruned, format!("renewals before {time}"));
        }
        later
    }
}

impl Span {
    fn into_searched(mut self, sort: &RecordSort, question: &Question) -> Searched {
        self.gaps.retain(|(_, end)| Some(*end) >= self.from);
        self.gaps.sort();
        self.gaps.dedup();
        let gaps = self.gaps.iter().map(|(start, end)| SourceTime {
            earliest: start.milli(),
            latest: end.milli(),
        });
        Searched {
            records: sort.clone(),
            from: self.from.map(Time::milli),
            to: question.to.milli(),
            gaps: gaps.collect(),
            begins_later: BTreeMap::new(),
            by_time_of_writing: question.ends_by_time_of_writing,
        }
    }
}
