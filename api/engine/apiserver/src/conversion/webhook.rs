//! Calls conversion webhooks: for a batch of a read, and for the conversions that a pure step of a write has asked for.

use kinds::custom::review::Review;
use kinds::kind::{Conversions, Kind};
use serde_json::Value;
use types::error::StatusError;

/// How often one step of a write is run again with more conversions. A server-side apply needs about three for each version that the
/// object's managers use.
pub(crate) const MAX_ROUNDS: usize = 32;

/// Converts objects to `target`'s version in one call.
pub(super) async fn convert(target: &Kind, objects: Vec<Value>) -> Result<Vec<Value>, StatusError> {
    let (Some(webhook), Some(conversions)) = (target.webhook(), target.conversions()) else {
        return Err(Conversions::unanswered());
    };
    let review = Review::new(webhook, target, &conversions.caller.new_uid(), objects);
    let answer = conversions
        .caller
        .call(&webhook.client, &review.request)
        .await;
    review.finish(answer)
}

/// Makes the conversions that steps on `kind` have missed. False if there were none, and so the steps' results are valid.
pub(crate) async fn answer_questions(kind: &Kind) -> bool {
    let Some(conversions) = kind.conversions() else {
        return false;
    };
    let questions = conversions.take_questions();
    for question in &questions {
        let target = kind.in_version(&question.version);
        let target = target.expect("a question names a version of its kind");
        let answer = convert(&target, vec![question.object.clone()]).await;
        conversions.answer(question, answer.map(|mut objects| objects.remove(0)));
    }
    !questions.is_empty()
}

/// The error after `MAX_ROUNDS`.
pub(crate) fn too_many_rounds() -> StatusError {
    let why = format!(
        "the write needed more than {MAX_ROUNDS} calls of the conversion webhook, please try again"
    );
    StatusError::too_many_requests(why, 1)
}
