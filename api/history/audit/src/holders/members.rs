//! Adds the users whose recorded certificates put them into a group that holds the role or the right.

use std::collections::BTreeMap;

use apiserver::access_log::UserCertificate;
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use eventstore::Time;
use protocol::{Holders, Holding};
use types::error::StatusError;

use crate::certificates::{Certificate, MAX_CERTIFICATES, Revocation};
use crate::event_json;
use crate::rights::MASTERS;
use crate::viewer::Viewer;

const MAX_USERS: usize = 10_000;

/// A group's time with the role or the right. None for an open end.
#[derive(Clone, Copy, Default)]
struct Span {
    from: Option<Time>,
    to: Option<Time>,
}

pub(super) fn add(
    call: &RequestContext,
    viewer: &Viewer,
    end: &Moment,
    holders: &mut Holders,
) -> Result<(), StatusError> {
    let replica = call.replica();
    let view = replica.view();
    let to = end.time()?.unwrap_or(replica.now());
    let since = call.query.text("since");
    let first = replica.store().recorded_at(holders.from).ok().flatten();
    let from = match since {
        "" => Some(to),
        since => Time::parse(since).or(first.map(|event| event.envelope.time)),
    };
    let groups = groups(call, &holders.items);
    let revocations = Revocation::all(&view);
    if view.count(UserCertificate::RESOURCE) > MAX_USERS {
        holders
            .unseen
            .push(super::cut("the certificates of further users"));
    }
    for user in view.list(UserCertificate::RESOURCE, None).take(MAX_USERS) {
        let certificates =
            Certificate::all(replica.store(), &user.key, holders.to).map_err(past_error)?;
        if certificates.len() > MAX_CERTIFICATES {
            let name = &certificates[0].record.user;
            holders
                .unseen
                .push(super::cut(&format!("earlier certificates of {name}")));
        }
        for certificate in &certificates {
            let revoked = revocations.iter().find(|it| it.covers(certificate));
            let revoked = revoked.filter(|it| it.time() < certificate.expires());
            let ends = revoked.map_or(certificate.expires(), Revocation::time);
            let issued = certificate.issued.as_ref();
            let overlaps = |span: &Span| {
                span.from < Some(ends)
                    && span
                        .to
                        .is_none_or(|to| issued.is_none_or(|it| it.time < to))
            };
            let spans = certificate
                .record
                .groups
                .iter()
                .filter_map(|group| groups.get(group));
            if Some(ends) <= from || !spans.flatten().any(overlaps) {
                continue;
            }
            let has_ended = ends <= to;
            holders.items.push(Holding {
                subject_kind: "User".to_owned(),
                subject_name: certificate.record.user.clone(),
                certificate: Some(certificate.record.describe()),
                granted: issued.map(|event| event_json::of_envelope(viewer, event)),
                ended: has_ended.then(|| ends.milli()),
                ended_by: revoked.filter(|_| has_ended).map(|it| it.note().by),
                ..Holding::default()
            });
        }
    }
    Ok(())
}

fn groups(call: &RequestContext, holdings: &[Holding]) -> BTreeMap<String, Vec<Span>> {
    let mut groups = BTreeMap::<String, Vec<Span>>::new();
    // That group has every right, whatever the bindings say.
    if call.query.text("role").is_empty() {
        groups.insert(MASTERS.to_owned(), vec![Span::default()]);
    }
    for holding in holdings.iter().filter(|it| it.subject_kind == "Group") {
        groups
            .entry(holding.subject_name.clone())
            .or_default()
            .push(Span {
                from: holding
                    .granted
                    .as_ref()
                    .and_then(|it| Time::parse(&it.time)),
                to: holding.ended.as_deref().and_then(Time::parse),
            });
    }
    groups
}
