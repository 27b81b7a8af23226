//! Evaluates rules on an object. Each value is paired with its old value by field name, map key or a map list's keys.

use super::path::Path;
use super::{Place, Rule};
use crate::budget::{Budget, UNIT};
use crate::error::Error;
use crate::schema::Form;
use crate::value::Value;
use encoding::go::go_quote;
use serde_json::Value as Json;
use std::cell::OnceCell;
use std::collections::BTreeMap;
use types::error::FieldError;
use types::json::items;

/// A longer result of a `messageExpression` is ignored.
const MAX_MESSAGE_BYTES: usize = 5 << 10;
/// Validation ends once its errors are this long, and further warnings are dropped.
const MAX_REPORT_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub struct Violations {
    pub errors: Vec<FieldError>,
    /// Failed rules on values that the update leaves unchanged (ratcheting).
    pub warnings: Vec<String>,
}

pub(super) fn run(root: &Place, old: Option<&Json>, new: &Json) -> Violations {
    let mut validator = Validator::default();
    let path = &Path::Root("");
    let change = Change::new(old, new, None);
    // Whatever stops the walk has left an error.
    let _ = validator.visit(root, &change, path);
    validator.found
}

#[derive(Default)]
struct Validator {
    budget: Budget,
    found: Violations,
    error_bytes: usize,
    warning_bytes: usize,
}

struct Stop;

struct Change<'c> {
    old: Option<&'c Json>,
    new: &'c Json,
    parent: Option<&'c Change<'c>>,
    is_unchanged: OnceCell<bool>,
}

impl<'c> Change<'c> {
    fn new(old: Option<&'c Json>, new: &'c Json, parent: Option<&'c Self>) -> Self {
        Self {
            old: old.filter(|old| !old.is_null()),
            new,
            parent,
            is_unchanged: OnceCell::new(),
        }
    }

    /// A value that cannot be paired, such as an item of an atomic list, is unchanged if what holds it is.
    fn is_unchanged(&self) -> bool {
        *self.is_unchanged.get_or_init(|| match self.old {
            Some(old) => old == self.new,
            None => self.parent.is_some_and(Self::is_unchanged),
        })
    }
}

impl Validator {
    fn visit(&mut self, place: &Place, change: &Change, path: &Path) -> Result<(), Stop> {
        if change.new.is_null() {
            return Ok(());
        }
        for rule in &place.rules {
            self.evaluate(rule, place, change, path)?;
        }
        match (change.new, &place.element) {
            (Json::Array(new), Some(element)) => {
                let mut old = BTreeMap::new();
                for item in change.old.map_or_default(items) {
                    old.extend(self.list_key(place, item, path)?.map(|key| (key, item)));
                }
                for (index, item) in new.iter().enumerate() {
                    let key = if old.is_empty() {
                        None
                    } else {
                        self.list_key(place, item, path)?
                    };
                    let old = key.and_then(|key| old.get(&key).copied());
                    self.visit(
                        element,
                        &Change::new(old, item, Some(change)),
                        &Path::Index(path, index),
                    )?;
                }
            }
            (Json::Object(new), element) => {
                for (key, value) in new {
                    let (place, path) = match (place.properties.get(key), element) {
                        (Some(property), _) => (property, Path::Field(path, key)),
                        (None, Some(element)) => (&**element, Path::Key(path, key)),
                        (None, None) => continue,
                    };
                    let old = change.old.and_then(|old| old.get(key));
                    self.visit(place, &Change::new(old, value, Some(change)), &path)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The values of an item's keys. None if the list is not a map list.
    fn list_key(&mut self, list: &Place, item: &Json, path: &Path) -> Result<Option<String>, Stop> {
        let Form::MapList(keys) = &list.schema.form else {
            return Ok(None);
        };
        self.charge(keys.iter().map(|key| 1 + key.len() / 4).sum(), list, path)?;
        Ok(Some(
            keys.iter().map(|key| item[key].to_string() + ",").collect(),
        ))
    }

    fn charge(&mut self, ticks: usize, place: &Place, path: &Path) -> Result<(), Stop> {
        let charged = self.budget.charge_object(ticks);
        charged.map_err(|_| self.stop(place, path, budget_spent("validation")))
    }

    fn evaluate(
        &mut self,
        rule: &Rule,
        place: &Place,
        change: &Change,
        path: &Path,
    ) -> Result<(), Stop> {
        self.charge(UNIT / 2, place, path)?;
        let is_transition = rule.program.uses("oldSelf");
        if is_transition && change.old.is_none() && !rule.optional_old_self {
            return Ok(());
        }
        let result = self.variables(rule, place, change).and_then(|variables| {
            let result = rule.program.evaluate(&variables, &mut self.budget)?;
            Ok((result, variables))
        });
        let name = if rule.message.is_empty() {
            &rule.source
        } else {
            &rule.message
        };
        let detail = match result {
            Ok((Value::Bool(true), _)) => return Ok(()),
            Ok((_, variables)) => {
                let message = self.message(rule, &variables, place, path)?;
                let error = violation(rule, message, change.new, path);
                if is_transition || !change.is_unchanged() {
                    return self.report(error);
                }
                return self.warn(error.to_string(), place, path);
            }
            Err(Error::BudgetSpent) => {
                return Err(self.stop(place, path, budget_spent("validation")));
            }
            Err(error @ Error::ExpressionCost) => {
                return Err(self.stop(place, path, format!("'{error}': {CALL_COST} rule: {name}")));
            }
            Err(error @ Error::NoOverload) => format!(
                "'{error}': call arguments did not match a supported operator, function or macro signature for rule: {name}"
            ),
            Err(error) => format!("{error} evaluating rule: {name}"),
        };
        self.report(failure(place, path, detail))
    }

    /// `self` and `oldSelf`.
    fn variables<'a>(
        &mut self,
        rule: &Rule,
        place: &'a Place,
        change: &Change<'a>,
    ) -> Result<[Value<'a>; 2], Error> {
        self.budget.begin_expression();
        let mut convert = |json: &'a Json| Value::from_json(json, &place.schema, &mut self.budget);
        let new = convert(change.new)?;
        let old = change.old.map(convert).transpose();
        // An old value that no longer fits the schema matters only to a transition rule.
        let old = match old {
            Err(_) if !rule.program.uses("oldSelf") => None,
            old => old?,
        };
        if rule.optional_old_self {
            return Ok([new, Value::optional(old)]);
        }
        Ok([new, old.unwrap_or(Value::Null)])
    }

    /// A `messageExpression` that fails, or whose result is empty, long or of several lines, gives way to `message`.
    fn message(
        &mut self,
        rule: &Rule,
        variables: &[Value],
        place: &Place,
        path: &Path,
    ) -> Result<String, Stop> {
        if let Some((program, source)) = &rule.message_expression {
            match program.evaluate(variables, &mut self.budget) {
                Ok(Value::String(text)) if text.len() <= MAX_MESSAGE_BYTES => {
                    let text = text.trim();
                    if !text.is_empty() && !text.contains('\n') {
                        return Ok(text.to_owned());
                    }
                }
                Err(Error::BudgetSpent) => {
                    return Err(self.stop(
                        place,
                        path,
                        budget_spent("messageExpression evaluation"),
                    ));
                }
                Err(Error::ExpressionCost) => {
                    let detail = format!("{CALL_COST} messageExpression: {}", go_quote(source));
                    return Err(self.stop(place, path, detail));
                }
                _ => {}
            }
        }
        Ok(match rule.message.as_str() {
            "" => format!("failed rule: {}", rule.source),
            message => message.to_owned(),
        })
    }

    fn warn(&mut self, text: String, place: &Place, path: &Path) -> Result<(), Stop> {
        self.charge(text.len(), place, path)?;
        self.warning_bytes += text.len();
        if self.warning_bytes <= MAX_REPORT_BYTES {
            self.found.warnings.push(text);
        }
        Ok(())
    }

    fn report(&mut self, error: FieldError) -> Result<(), Stop> {
        self.error_bytes += error.to_string().len();
        self.found.errors.push(error);
        if self.error_bytes > MAX_REPORT_BYTES {
            return Err(Stop);
        }
        Ok(())
    }

    fn stop(&mut self, place: &Place, path: &Path, detail: String) -> Stop {
        self.found.errors.push(failure(place, path, detail));
        Stop
    }
}

const CALL_COST: &str =
    "no further validation rules will be run due to call cost exceeds limit for";

fn budget_spent(what: &str) -> String {
    format!(
        "{what} failed due to running out of cost budget, no further validation rules will be run"
    )
}

/// A rule could not be evaluated.
fn failure(place: &Place, path: &Path, detail: String) -> FieldError {
    FieldError::invalid(shown(path), place.type_name.as_str(), detail)
}

/// A rule is false.
fn violation(rule: &Rule, message: String, value: &Json, path: &Path) -> FieldError {
    let path = match rule.field_path.as_str() {
        "" => shown(path),
        field => shown(&Path::Field(path, field)),
    };
    let mut error = match rule.reason.as_str() {
        "FieldValueForbidden" => return FieldError::forbidden(path, message),
        "FieldValueRequired" => return FieldError::required(path, message),
        "FieldValueDuplicate" => FieldError::duplicate(path, Json::Null),
        _ => FieldError::invalid(path, Json::Null, message),
    };
    error.value = (!value.is_object() && !value.is_array()).then(|| value.clone());
    error
}

fn shown(path: &Path) -> String {
    match path {
        Path::Root(_) => "<nil>".to_owned(),
        path => path.to_string(),
    }
}
