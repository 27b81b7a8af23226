//! Turns an undo's request into a selector, with the filters and the times of a search of history.

use apiserver::request::RequestContext;
use apiserver::response::past_error;
use eventstore::Time;
use eventstore_disk::{TimeBound, Verb};
use past::Version;
use protocol::UndoSelection;
use restore_rules::select::undo::Selector;
use types::error::StatusError;
use types::selector::LabelSelector;

use audit::changes::{FieldPath, Filter, parse_verb};
use audit::viewer::Viewer;

const MAX_REVISIONS: usize = 10_000;
const MAX_FIELDS: usize = 100;

pub(super) fn selector<'a>(
    call: &'a RequestContext,
    viewer: &'a Viewer,
    asked: &UndoSelection,
    namespace: Option<&str>,
) -> Result<Selector<'a>, StatusError> {
    if !asked.only_fields.is_empty()
        && (asked.revision.is_none() || asked.only_fields.len() > MAX_FIELDS)
    {
        return Err(StatusError::bad_request(format!(
            "onlyFields needs a revision, and may have at most {MAX_FIELDS} entries"
        )));
    }
    let has_filter = [&asked.user, &asked.label_selector, &asked.field]
        .iter()
        .any(|it| it.is_some())
        || (asked.until.is_some() && asked.release.is_none())
        || asked.target.is_some()
        || !asked.verbs.is_empty();
    let revisions = std::collections::BTreeSet::from_iter(
        asked.revision.iter().chain(&asked.revisions).copied(),
    );
    match (
        revisions.len(),
        asked.id,
        &asked.since,
        &asked.release,
        namespace,
    ) {
        (1..=MAX_REVISIONS, None, None, None, _) if !has_filter => {
            Ok(Selector::Revisions(revisions))
        }
        (0, Some(id), None, None, _) if !has_filter => Ok(Selector::Id(id)),
        (0, None, None, Some(name), Some(namespace)) if !has_filter => Ok(Selector::Release {
            namespace: namespace.to_owned(),
            name: name.clone(),
            until: last_revision(call, asked)?,
        }),
        (0, None, Some(since), None, _) => {
            let first = since.parse().or_else(|_| {
                revision_of(call, "since", since, TimeBound::Before).map(|it| it + 1)
            })?;
            audit::query::check_not_far_ahead(first, call.replica().view().revision)?;
            let last = last_revision(call, asked)?.unwrap_or(u64::MAX);
            let filter = filter(asked)?;
            let period = [Some(since), asked.until.as_ref()].map(|it| Time::parse(it?));
            // A mirror may have recorded a change of the period after its end.
            let end = if call.registry().is_mirror() && period[1].is_some() {
                u64::MAX
            } else {
                last
            };
            Ok(Selector::Search {
                user: asked.user.clone(),
                revisions: first..=end,
                filter: Box::new(move |version| {
                    Ok(matches(call, viewer, &filter, version)?
                        && is_in_period(viewer, version, period, last)?)
                }),
            })
        }
        _ => Err(StatusError::bad_request(format!(
            "an undo needs exactly one of: up to {MAX_REVISIONS} revisions, id, since with any filters, or release with the request's namespace"
        ))),
    }
}

/// By the source's time, if the change was recorded late.
fn is_in_period(
    viewer: &Viewer,
    version: &Version,
    [since, until]: [Option<Time>; 2],
    last: u64,
) -> Result<bool, StatusError> {
    let revision = version.event.last;
    let Some((earliest, latest)) = version.event.cause.facts.read().source_period() else {
        return Ok(revision <= last);
    };
    let holds = |start: Time, end: Time| {
        since.is_none_or(|it| it <= start) && until.is_none_or(|it| end <= it)
    };
    let is_inside = holds(earliest, latest);
    if !is_inside
        && holds(latest, earliest)
        && version.is_edit()
        && viewer.sees_change(&version.record)
    {
        let earliest = earliest.milli();
        let latest = latest.milli();
        return Err(StatusError::bad_request(format!(
            "revision {revision} was made between {earliest} and {latest}, so it may be outside the period; select by revisions"
        )));
    }
    Ok(is_inside)
}

fn last_revision(call: &RequestContext, asked: &UndoSelection) -> Result<Option<u64>, StatusError> {
    let parse = |until: &String| {
        until
            .parse()
            .or_else(|_| revision_of(call, "until", until, TimeBound::AtOrBefore))
    };
    asked.until.as_ref().map(parse).transpose()
}

fn revision_of(
    call: &RequestContext,
    name: &str,
    text: &str,
    bound: TimeBound,
) -> Result<u64, StatusError> {
    let time = Time::parse(text).ok_or_else(|| {
        StatusError::bad_request(format!(
            "{name} must be a revision or an RFC 3339 time, not {text:?}"
        ))
    })?;
    Ok(call
        .replica()
        .find_time(bound, time)
        .map_err(past_error)?
        .unwrap_or(0))
}

fn filter(asked: &UndoSelection) -> Result<Filter, StatusError> {
    let labels = asked
        .label_selector
        .as_deref()
        .map(LabelSelector::parse)
        .transpose();
    Ok(Filter {
        resource: asked.target.as_ref().map(|it| it.resource.as_str().into()),
        name: asked
            .target
            .as_ref()
            .and_then(|it| Some(it.name.as_deref()?.into())),
        user: asked.user.as_deref().map(Into::into),
        verbs: asked
            .verbs
            .iter()
            .map(|it| parse_verb(it))
            .collect::<Result<_, _>>()?,
        labels: labels.map_err(|error| {
            StatusError::bad_request(format!("invalid label selector: {error}"))
        })?,
        field: asked.field.as_deref().map(FieldPath::parse).transpose()?,
        ..Filter::default()
    })
}

fn matches(
    call: &RequestContext,
    viewer: &Viewer,
    filter: &Filter,
    Version { event, record }: &Version,
) -> Result<bool, StatusError> {
    let matches = filter.matches_key(&record.key)
        && (filter.verbs.is_empty() || filter.matches_verb(Verb::of(event, Some(record))))
        && filter.matches_actor(&viewer.author(event.last, &event.actor));
    if !matches || !filter.needs_objects() {
        return Ok(matches);
    }
    let (before, after) = viewer.masked_change(
        &call
            .replica()
            .store()
            .change_objects(record)
            .map_err(past_error)?,
    );
    let kind = call.catalog.by_resource(&record.key.resource);
    Ok(filter.matches_labels(&before, &after)
        && filter
            .field
            .as_ref()
            .is_none_or(|field| !field.diff(kind, &before, &after).is_empty()))
}
