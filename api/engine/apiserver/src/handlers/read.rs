//! Get and list: of the present, at a named revision, or at a moment in the past.
//!
//! A read without `resourceVersion` sees every write that any server acknowledged before it. `resourceVersion=0` reads this server's
//! current state. All pages of a list are read at the revision of the first.

mod continue_token;
mod moment;
mod page;

pub(crate) use moment::of_path as moment_of_path;

use super::secret_reads::mask_or_record;
use crate::conversion;
use crate::filters::{past, removed_values};
use crate::registry::read_at::Moment;
use crate::request::negotiate::{Accept, Form};
use crate::request::query::options_invalid;
use crate::request::selection::Selection;
use crate::request::{RequestContext, Target};
use crate::response::{Reply, ResponseObject, errors};
use continue_token::ContinueToken;
use eventstore::{Object, Time, View};
use page::page;
use serde_json::{Value, json};
use std::sync::Arc;
use types::error::{FieldError, StatusError};

pub(crate) async fn get(
    call: &RequestContext,
    target: &Target,
    moment: Option<Moment>,
) -> Result<Reply, StatusError> {
    let accept = call.accept()?;
    let include = call.include()?;
    let now_ms = now_ms(call, &accept, moment.as_ref())?;
    let past_revision = moment
        .as_ref()
        .filter(|it| it.is_past())
        .map(Moment::revision);
    let mut object = find(call, target, moment).await?;
    if let Some(revision) = past_revision {
        let objects = std::slice::from_mut(&mut object);
        Box::pin(removed_values::filter(call, target, revision, objects)).await?;
    }
    mask_or_record(call, target, std::slice::from_mut(&mut object))?;

    Ok(Reply::object(
        accept,
        &target.kind,
        200,
        &ResponseObject::Stored(object),
        include,
        now_ms,
    ))
}

/// What ages in a table are counted to: a moment of the past that the path names shows them as they were then.
fn now_ms(
    call: &RequestContext,
    accept: &Accept,
    named: Option<&Moment>,
) -> Result<i64, StatusError> {
    let time = match named {
        Some(moment) if accept.form == Form::Table => moment.time()?,
        _ => None,
    };
    Ok(time.map_or_else(|| call.now_ms(), Time::ms))
}

/// The object that the path names, in the path's version.
pub(crate) async fn find(
    call: &RequestContext,
    target: &Target,
    moment: Option<Moment>,
) -> Result<Arc<Object>, StatusError> {
    let moment = match moment {
        Some(moment) => moment,
        None => Moment::now(view(call, revision(call)?).await?),
    };
    let stored = moment
        .get(&target.key())?
        .ok_or_else(|| target.not_found())?;
    let stored = call.registry().secrets().open(&stored)?;
    conversion::one_to_served(&target.kind, stored).await
}

pub(crate) async fn list(
    call: &RequestContext,
    target: &Target,
    moment: Option<Moment>,
) -> Result<Reply, StatusError> {
    let accept = call.accept()?;
    let include = call.include()?;
    let selection = Selection::read(&call.query, target)?;
    if call.query.flag("sendInitialEvents") || call.query.get("sendInitialEvents").is_some() {
        return Err(list_options(&[FieldError::forbidden(
            "sendInitialEvents",
            "sendInitialEvents is forbidden for list",
        )]));
    }
    let limit = call.query.integer("limit")?.unwrap_or_default();
    if limit < 0 {
        return Err(list_options(&[FieldError::invalid(
            "limit",
            limit,
            "must be greater than or equal to 0",
        )]));
    }
    let now_ms = now_ms(call, &accept, moment.as_ref())?;
    let (moment, token) = match starting_point(call, moment, limit).await {
        Err(error) if error.code == 410 => return expired_token(call, accept, error),
        other => other?,
    };
    let start = token.as_ref().map(|token| &token.start);
    let after = start.map(|(namespace, name)| (namespace.as_str().into(), name.as_str().into()));
    let mut page = page(
        &moment,
        target,
        &selection,
        after,
        usize::try_from(limit).unwrap_or(usize::MAX),
        token.as_ref().is_none_or(|token| token.remaining.is_none()),
    )
    .await?;
    if moment.is_past() {
        past::check_page(call, target, moment.revision(), &page.objects).await?;
        let (revision, objects) = (moment.revision(), &mut page.objects);
        Box::pin(removed_values::filter(call, target, revision, objects)).await?;
    }
    call.registry().secrets().open_all(&mut page.objects)?;
    mask_or_record(call, target, &mut page.objects)?;

    let mut metadata = json!({"resourceVersion": moment.revision().to_string()});
    if let Some(last) = page.more_after {
        let carried = token.and_then(|token| token.remaining?.checked_sub(page.objects.len()));
        let remaining = page.remaining.or(carried.filter(|_| selection.is_empty()));
        metadata["continue"] = json!(
            ContinueToken {
                v: ContinueToken::VERSION.into(),
                rv: moment.revision(),
                start: last,
                remaining,
            }
            .print()
        );
        if let Some(remaining) = remaining {
            metadata["remainingItemCount"] = json!(remaining);
        }
    }
    selection.add_shard_info(&mut metadata, accept.form);
    let reply = Reply::list(
        accept,
        &target.kind,
        metadata,
        page.objects,
        include,
        now_ms,
        &call.api.pod_rows,
    );
    Ok(reply)
}

/// Every object that a selection names, as of a moment. Secrets stay sealed.
pub(crate) async fn select(
    moment: &Moment,
    target: &Target,
    selection: &Selection,
) -> Result<Vec<Arc<Object>>, StatusError> {
    Ok(page(moment, target, selection, None, 0, false)
        .await?
        .objects)
}

/// The moment that a list reads, and the token of the page before.
async fn starting_point(
    call: &RequestContext,
    moment: Option<Moment>,
    limit: i64,
) -> Result<(Moment, Option<ContinueToken>), StatusError> {
    let token = call.query.text("continue");
    let version = call.query.text("resourceVersion");
    let matching = call.query.text("resourceVersionMatch");
    check_match(version, matching, token)?;
    if !token.is_empty() {
        let token = ContinueToken::read(token)?;
        let moment = match moment {
            Some(named) if named.revision() != token.rv => {
                return Err(StatusError::bad_request(
                    "the continue token is for a different revision than /at/ names; start the list again without it",
                ));
            }
            Some(named) => named,
            None if token.rv == ContinueToken::LATEST => Moment::now(view(call, None).await?),
            None => exactly(call, token.rv).await?,
        };
        return Ok((moment, Some(token)));
    }
    let moment = match (moment, revision(call)?) {
        (Some(moment), _) => moment,
        (None, Some(revision))
            if revision > 0 && (matching == "Exact" || (matching.is_empty() && limit > 0)) =>
        {
            exactly(call, revision).await?
        }
        (None, revision) => Moment::now(view(call, revision).await?),
    };
    Ok((moment, None))
}

/// The query's `resourceVersion`; None when it names none.
pub(crate) fn revision(call: &RequestContext) -> Result<Option<u64>, StatusError> {
    match call.query.text("resourceVersion") {
        "" => Ok(None),
        text => text.parse().map(Some).map_err(|_| {
            let field = FieldError::invalid(
                "resourceVersion",
                text,
                format!("strconv.ParseUint: parsing {text:?}: invalid syntax"),
            );
            StatusError::bad_request(format!("Invalid value: {text:?}: {}", field.detail))
        }),
    }
}

/// None: everything acknowledged so far; 0: what is here; else at least that revision.
pub(crate) async fn view(
    call: &RequestContext,
    revision: Option<u64>,
) -> Result<View, StatusError> {
    let replica = call.replica();
    match revision {
        None => replica
            .linearizable(call.deadline)
            .await
            .map_err(|error| errors::unavailable(&error)),
        Some(0) => Ok(replica.local(call.deadline).await),
        Some(revision) => replica
            .not_older_than(revision, call.deadline)
            .await
            .map_err(|error| errors::too_large(&error)),
    }
}

async fn exactly(call: &RequestContext, revision: u64) -> Result<Moment, StatusError> {
    call.replica()
        .not_older_than(revision, call.deadline)
        .await
        .map_err(|error| errors::too_large(&error))?;
    Moment::at(call.replica().store(), revision)
}

/// Answers a list whose revision is no longer kept. A paged one gets a token that continues at the same key in the present.
fn expired_token(
    call: &RequestContext,
    accept: Accept,
    mut error: StatusError,
) -> Result<Reply, StatusError> {
    let Ok(expired) = ContinueToken::read(call.query.text("continue")) else {
        return Err(error);
    };
    error.message = format!(
        "The provided continue parameter is too old to display a consistent list result. You can start a new list without the continue parameter, or get the remaining items as they are now with the continue token of this response. {}",
        error.message
    );
    let token = ContinueToken {
        rv: ContinueToken::LATEST,
        remaining: None,
        ..expired
    };
    let mut status = error.to_value();
    status["metadata"]["continue"] = json!(token.print());
    Ok(Reply::encoded(accept.encoding, error.code, &status))
}

fn check_match(version: &str, matching: &str, token: &str) -> Result<(), StatusError> {
    let path = "resourceVersionMatch";
    if !token.is_empty() && !matches!(version, "" | "0") {
        return Err(StatusError::bad_request(
            "specifying resource version is not allowed when using continue",
        ));
    }
    let error = match matching {
        "" => return Ok(()),
        _ if version.is_empty() => FieldError::forbidden(
            path,
            "resourceVersionMatch is forbidden unless resourceVersion is provided",
        ),
        _ if !token.is_empty() => FieldError::forbidden(
            path,
            "resourceVersionMatch is forbidden when continue is provided",
        ),
        "Exact" if version == "0" => FieldError::forbidden(
            path,
            "resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\"",
        ),
        "Exact" | "NotOlderThan" => return Ok(()),
        other => FieldError::not_supported(path, other, &["Exact", "NotOlderThan", ""]),
    };
    Err(list_options(&[error]))
}

pub(crate) fn list_options(errors: &[FieldError]) -> StatusError {
    options_invalid("ListOptions", errors)
}

/// The metadata of a list that is no page.
pub(crate) fn list_metadata(revision: u64) -> Value {
    json!({"resourceVersion": revision.to_string()})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_matches_are_checked_as_kubernetes_checks_them() {
        // resourceVersion, resourceVersionMatch, continue, code
        let rows = [
            ("", "", "", 0),
            ("5", "Exact", "", 0),
            ("0", "NotOlderThan", "", 0),
            ("0", "", "t", 0),
            ("5", "", "t", 400),
            ("", "Exact", "", 422),
            ("0", "Exact", "", 422),
            ("5", "Newer", "", 422),
            ("0", "NotOlderThan", "t", 422),
        ];
        for (version, matching, token, code) in rows {
            let found =
                check_match(version, matching, token).map_or_else(|error| error.code, |()| 0);
            assert_eq!(found, code, "{version} {matching} {token}");
        }
    }
}
