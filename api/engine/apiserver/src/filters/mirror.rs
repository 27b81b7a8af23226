//! What a mirror does for every request: it refuses writes, and warns of the gaps that the answer depends on.

use crate::registry::mirror::{Gap, OPEN_GAPS, Origin, read_only, scope};
use crate::registry::read_at::Moment;
use crate::request::RequestContext;
use crate::request::request_info::RequestInfo;
use eventstore::{Key, Time};
use protocol::routes::PREFIX;
use types::error::StatusError;

/// These change only the mirror's own settings, or nothing.
const WRITABLE_ROUTES: [&str; 11] = [
    "clock",
    "encryption",
    "holds",
    "plan",
    "recovery-key",
    "restore",
    "retention",
    "revocations",
    "shred",
    "source-admission",
    "source-audit",
];
const MAX_WARNINGS: usize = 3;

pub(crate) fn check(info: &RequestInfo) -> Result<(), StatusError> {
    let is_read = matches!(info.verb, "get" | "list" | "watch" | "head" | "options");
    let is_allowed = match &info.resource {
        Some(path) if info.connects() || path.subresource == "log" => false,
        Some(path) => {
            is_read
                || matches!(
                    &*path.group,
                    "authentication.k8s.io" | "authorization.k8s.io"
                )
        }
        None => is_read || WRITABLE_ROUTES.contains(&route(info)),
    };
    is_allowed.then_some(()).ok_or_else(read_only)
}

fn route(info: &RequestInfo) -> &str {
    info.path
        .strip_prefix(PREFIX)
        .and_then(|path| path.split('/').next())
        .unwrap_or_default()
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Point {
    Revision(u64),
    Time(Time),
    Now,
}

impl Point {
    pub fn parse(text: &str) -> Option<Self> {
        text.parse()
            .ok()
            .map(Self::Revision)
            .or_else(|| Time::parse(text).map(Self::Time))
    }

    fn of(moment: &Moment) -> Self {
        match moment {
            Moment::Past {
                time: Some(time), ..
            } => Self::Time(*time),
            Moment::Past { revision, .. } => Self::Revision(*revision),
            Moment::Now(_) => Self::Now,
        }
    }

    fn compare(self, (time, revision): (Time, u64)) -> std::cmp::Ordering {
        match self {
            Self::Revision(own) => own.cmp(&revision),
            Self::Time(own) => own.cmp(&time),
            Self::Now => std::cmp::Ordering::Greater,
        }
    }
}

/// A state is wrong anywhere in a gap. A period that contains a whole gap is wrong only if changes were lost.
fn affects(gap: &Gap, first: Point, last: Point) -> bool {
    let has_begun = |point: Point| point.compare(gap.from).is_ge();
    let has_ended = |point: Point| gap.to.is_some_and(|to| point.compare(to).is_gt());
    has_begun(last) && !has_ended(first) && (gap.is_lossy || has_begun(first) || !has_ended(last))
}

/// Refuses a read of what is not recorded, and warns of the gaps of any other.
pub(crate) fn check_read(
    call: &RequestContext,
    moment: Option<&Moment>,
) -> Result<(), StatusError> {
    let point = |name: &str| Point::parse(call.query.text(name));
    let state = |name: &str| [point(name).unwrap_or(Point::Now); 2];
    if let Some(path) = &call.info.resource {
        let Some(kind) = call
            .catalog
            .by_plural(&path.group, &path.version, &path.resource)
        else {
            return Ok(());
        };
        let key = Key::new(kind.resource(), &path.namespace, &path.name);
        warn(call, &key, &[[moment.map_or(Point::Now, Point::of); 2]]);
        return check_scope(call, &key);
    }
    let resource = call
        .catalog
        .by_resource(call.query.text("resource"))
        .map(|kind| kind.resource());
    let named = &Key::new(
        resource.unwrap_or_default(),
        call.query.text("namespace"),
        call.query.text("name"),
    );
    let all = &Key::new("", "", "");
    match route(&call.info) {
        // The first page has had the warnings about the past.
        "changes" if !call.query.text("continue").is_empty() => {
            warn(call, named, &[state("until")])
        }
        "changes" | "history" => warn(
            call,
            named,
            &[[
                point("since").unwrap_or(Point::Revision(0)),
                state("until")[0],
            ]],
        ),
        "diff" => warn(call, named, &[state("from"), state("to")]),
        "blame" => warn(call, named, &[state("at")]),
        "why" | "rights" | "plan" => warn(call, all, &[state("at")]),
        _ => {}
    }
    let needs = |resources: &[&str]| {
        resources
            .iter()
            .try_for_each(|it| check_scope(call, &Key::new(*it, "", "")))
    };
    match route(&call.info) {
        "why" | "blame" | "history" if !named.name.is_empty() => check_scope(call, named),
        "plan" => needs(&["nodes", "pods", ""]).and_then(|()| check_scope(call, named)),
        "rights" => needs(&admission::rbac::RESOURCES),
        _ => Ok(()),
    }
}

/// Fails if none of these objects is or was recorded, and warns if some are not.
pub fn check_scope(call: &RequestContext, key: &Key) -> Result<(), StatusError> {
    let view = call.replica().view();
    let scope = Origin::of(&view).unwrap_or_default().scope;
    let missing = scope.missing(key).join(", ");
    if missing.is_empty() {
        return Ok(());
    }
    let (message, part) = (
        format!("the mirror does not record {missing}"),
        scope::part(key),
    );
    if scope.lacks(key)
        && !view
            .list(&key.resource, None)
            .any(|it| scope::overlaps(&part, &it.key))
    {
        return Err(StatusError::new(
            403,
            "Forbidden",
            format!("{message}, which this request needs"),
            serde_json::Value::Null,
        ));
    }
    call.requester.warn(vec![message]);
    Ok(())
}

/// Warns of the gaps in these objects that affect these periods.
pub fn warn(call: &RequestContext, key: &Key, periods: &[[Point; 2]]) {
    let view = call.replica().view();
    let mut gaps: Vec<Gap> = match periods {
        [[Point::Now, _]] => Gap::stored(&view, OPEN_GAPS).map(|(_, gap)| gap).collect(),
        _ => Gap::all(&view).collect(),
    };
    gaps.retain(|gap| {
        gap.overlaps(key)
            && periods
                .iter()
                .any(|[first, last]| affects(gap, *first, *last))
    });
    let mut warnings = Vec::from_iter(gaps.iter().rev().take(MAX_WARNINGS).map(Gap::warning));
    if gaps.len() > MAX_WARNINGS {
        warnings
            .push("the mirror has earlier gaps too; 'reckon status -o yaml' lists them".to_owned());
    }
    call.requester.warn(warnings);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_affects_the_states_in_it_and_the_periods_that_lost_changes() {
        let (at, time) = (Point::Revision, |ms| Point::Time(Time(ms)));
        // Whether a gap from 10 to 20 affects the period if it is: late only, lossy, still open.
        for (first, last, expected) in [
            (at(9), at(9), [false, false, false]),
            (at(10), at(10), [true, true, true]),
            (at(20), at(20), [true, true, true]),
            (at(21), at(21), [false, false, true]),
            (at(5), at(15), [true, true, true]),
            (at(5), Point::Now, [false, true, true]),
            (time(150), time(150), [true, true, true]),
            (time(15), time(15), [false, false, false]),
        ] {
            let end = Some((Time(200), 20));
            let gaps = [(end, false), (end, true), (None, false)].map(|(to, is_lossy)| Gap {
                from: (Time(100), 10),
                to,
                is_lossy,
                ..Gap::default()
            });
            assert_eq!(
                gaps.map(|gap| affects(&gap, first, last)),
                expected,
                "{first:?} to {last:?}"
            );
        }
    }
}
