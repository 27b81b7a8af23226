//! When a signing request is deleted, by the rules of Kubernetes' cleaner.

use crate::authority;
use base64::{Engine, engine::general_purpose::STANDARD};
use eventstore::Time;
use serde_json::Value;
use types::conditions::find;
use types::json::{items, text};

/// After it was issued, denied or has failed. No request goes sooner after its creation.
const FINISHED_MS: i64 = 3_600_000;
/// While it waits for an approval or a signature.
const WAITING_MS: i64 = 24 * FINISHED_MS;

/// None: it has only conditions of other types, and stays. `rebase` moves a stored time by the steps of the clock since.
pub(super) fn delete_at(
    status: &Value,
    created: Time,
    rebase: impl Fn(Time) -> Time,
) -> Option<Time> {
    let created = rebase(created);
    let after = |name: &str, ms: i64| {
        let updated = Time::parse(text(&find(status, name)?["lastUpdateTime"]))?;
        Some(rebase(updated).plus_ms(ms))
    };
    let certificate = STANDARD.decode(text(&status["certificate"]));
    let certificate = certificate.unwrap_or_default();
    let approved_ms = if certificate.is_empty() {
        WAITING_MS
    } else {
        FINISHED_MS
    };
    let expiry = authority::ends_s(&certificate).ok().map(Time::from_s);
    let is_pending = items(&status["conditions"]).is_empty();
    let deadlines = [
        is_pending.then(|| created.plus_ms(WAITING_MS)),
        after("Approved", approved_ms),
        after("Denied", FINISHED_MS),
        after("Failed", FINISHED_MS),
        expiry.filter(|_| find(status, "Approved").is_some()),
    ];
    let first = deadlines.into_iter().flatten().min()?;
    Some(first.max(created.plus_ms(FINISHED_MS)))
}
