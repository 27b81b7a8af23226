//! What a mirror does for every request: it refuses writes, and warns of the gaps that the answer depends on.

use crate::coverage::{self, Point};
use crate::registry::mirror::{Gap, Origin, read_only, scope};
use crate::registry::read_at::Moment;
use crate::request::RequestContext;
use crate::request::request_info::RequestInfo;
use eventstore::Key;
use protocol::routes::PREFIX;
use types::error::StatusError;

/// These change only the mirror's own settings, or nothing.
const WRITABLE_ROUTES: [&str; 12] = [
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
    "upgrade",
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
        // This client prints the answer's own list of gaps.
        "changes" if call.query.flag("happened") && !call.query.flag("follow") => {}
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
        "rights" | "holders" => needs(&admission::rbac::RESOURCES),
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
    let gaps = coverage::gaps(&call.replica().view(), key, periods);
    let mut warnings = Vec::from_iter(gaps.iter().rev().take(MAX_WARNINGS).map(Gap::warning));
    if gaps.len() > MAX_WARNINGS {
        warnings
            .push("the mirror has earlier gaps too; 'reckon status -o yaml' lists them".to_owned());
    }
    call.requester.warn(warnings);
}
