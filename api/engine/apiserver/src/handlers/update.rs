//! `PUT`, and the read-modify-write that patch, apply, scale and binding share with it.

use super::commit::{self, Outcome};
use super::{body, create};
use crate::conversion::webhook::{MAX_ROUNDS, answer_questions, too_many_rounds};
use crate::registry::Plan;
use crate::request::options::WriteOptions;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use admission::write::Write;
use eventstore::{Intent, View};
use kinds::kind::{Conversions, Subresource};
use serde_json::Value;
use types::error::{FieldError, StatusError};
use types::json::text;
use types::write::Operation;

/// The part of an object that a request may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// Everything but the status, if the kind has a status subresource.
    Whole,
    Status,
    Finalize,
    Scale,
    Binding,
    /// The part of the spec that this subresource stands for.
    Spec(Subresource),
}

impl Part {
    fn operation(self, object: Value) -> Operation {
        match self {
            Self::Whole | Self::Spec(_) => Operation::Update(object),
            Self::Status => Operation::Status(object),
            Self::Finalize => Operation::Finalize(object),
            Self::Scale => Operation::Scale(object),
            Self::Binding => Operation::Bind(object),
        }
    }

    pub fn subresource(self) -> &'static str {
        match self {
            Self::Spec(subresource) => subresource.name(),
            _ => self.operation(Value::Null).subresource(),
        }
    }
}

/// What a request makes of the stored object.
pub(super) struct Updated {
    pub new: Value,
    pub intent: Intent,
    pub warnings: Vec<String>,
}

/// Gets the stored object in the request's version, and the time. It is called again after a conflict.
type Modify<'a> = dyn Fn(&Value, &str) -> Result<Updated, StatusError> + Sync + 'a;

pub(crate) async fn serve(call: &RequestContext, target: &Target) -> Result<Reply, StatusError> {
    replace(call, target, Part::Whole).await
}

/// `PUT` of the object or of one of its subresources.
pub(super) async fn replace(
    call: &RequestContext,
    target: &Target,
    part: Part,
) -> Result<Reply, StatusError> {
    commit::check_reply(call)?;
    let kind = &target.kind;
    let options = WriteOptions::read(call, "UpdateOptions")?;
    let (mut object, warnings) = body::decode_body(call, kind.schema(), options.validation)?;
    body::put_in_namespace(target, &mut object)?;
    body::check_name(target, &object)?;
    let is_unconditional = text(&object["metadata"]["resourceVersion"]).is_empty();
    let modify = |_: &Value, _: &str| {
        if is_unconditional
            && !kind.unconditional_update
            && matches!(part, Part::Whole | Part::Status)
        {
            let error = FieldError::invalid(
                "metadata.resourceVersion",
                0,
                "must be specified for an update",
            );
            return Err(StatusError::invalid(
                &kind.group,
                &kind.plural,
                &target.name,
                &[error],
            ));
        }
        Ok(Updated {
            new: object.clone(),
            intent: if part == Part::Status {
                Intent::Status
            } else {
                Intent::Update
            },
            warnings: Vec::new(),
        })
    };
    let may_create = kind.put_creates && part == Part::Whole && !create::names_a_version(&object);
    let (outcome, code) = match change(call, target, part, &options, &modify).await {
        Err(error) if may_create && error == target.not_found() => (
            create::create(call, target, object, &options, Intent::Create).await?,
            201,
        ),
        updated => (updated?, 200),
    };
    outcome.after_warnings(warnings).reply(call, target, code)
}

pub(super) async fn change(
    call: &RequestContext,
    target: &Target,
    part: Part,
    options: &WriteOptions,
    modify: &Modify<'_>,
) -> Result<Outcome, StatusError> {
    let key = target.key();
    let mut warnings = Vec::new();
    let mut planner = |view: &View| {
        let current = view.get(&key).ok_or_else(|| target.not_found())?;
        let mut old = target.kind.from_storage(current.to_value())?;
        call.registry().secrets().open_value(&key, &mut old)?;
        let updated = modify(&old, &call.replica().now().to_string())?;
        if target
            .kind
            .conversions()
            .is_some_and(Conversions::has_questions)
        {
            return Err(Conversions::unanswered());
        }
        warnings = updated.warnings;
        let write = Write {
            manager: commit::field_manager(options, &updated.intent),
            old: Some(old),
            part: match part {
                Part::Spec(subresource) => Some(subresource),
                _ => None,
            },
            is_patch: call.info.verb == "patch",
            ..Write::new(&target.kind, key.clone(), part.operation(updated.new))
        };
        Ok(Plan::new(updated.intent, vec![write]))
    };
    for _ in 0..MAX_ROUNDS {
        match commit::commit(call, target, options.dry_run, &mut planner).await {
            Ok(outcome) => return Ok(outcome.after_warnings(warnings)),
            // Only a plan that asked for a conversion is made again. Any other error may have followed a proposal.
            Err(error) if error == Conversions::unanswered() => {
                Box::pin(answer_questions(&target.kind)).await
            }
            Err(error) => return Err(error),
        };
    }
    Err(too_many_rounds())
}
