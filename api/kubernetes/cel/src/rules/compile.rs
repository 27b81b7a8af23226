//! Checks and compiles the rules of a schema, and holds their estimated cost against Kubernetes' limits.

use super::path::Path;
use super::{Place, Rule, field_path};
use crate::environment::Environment;
use crate::estimate::exceeds;
use crate::program::Program;
use crate::schema::{REQUEST_BYTES, Schema};
use crate::typing::Type;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::error::FieldError;
use types::json::{entries, items, text};

const RULES: &str = "x-kubernetes-validations";
const REASONS: [&str; 4] = [
    "FieldValueDuplicate",
    "FieldValueForbidden",
    "FieldValueInvalid",
    "FieldValueRequired",
];

/// The limits on the estimated cost of one rule on all the values that it applies to, and of all rules of a schema.
const MAX_RULE_COST: u64 = 10_000_000;
const MAX_SCHEMA_COST: u64 = 100_000_000;
/// The most expensive rules that are named when the total is too high.
const NAMED_CONTRIBUTORS: usize = 4;
/// Further rules are not looked at.
const MAX_ERRORS: usize = 100;

pub(super) fn compile(openapi: &Value, path: &str) -> Result<Option<Place>, Vec<FieldError>> {
    if !has_rules(openapi) {
        return Ok(None);
    }
    let mut compiler = Compiler::default();
    let root = compiler.place(&Site {
        openapi,
        schema: &Arc::new(Schema::of_resource(openapi)),
        path: &Path::Root(path),
        occurrences: Some(1),
        uncorrelatable: None,
    });
    let Compiler {
        mut errors,
        total_cost,
        contributors,
    } = compiler;
    if exceeds(total_cost, MAX_SCHEMA_COST) {
        let detail = "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema";
        errors.extend(
            contributors
                .into_iter()
                .map(|(_, path)| FieldError::forbidden(path, detail)),
        );
        let what = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema";
        errors.push(too_costly(
            path.to_owned(),
            what,
            total_cost,
            MAX_SCHEMA_COST,
        ));
    }
    if errors.is_empty() {
        Ok(root)
    } else {
        Err(errors)
    }
}

fn has_rules(openapi: &Value) -> bool {
    let elements = ["items", "additionalProperties"].map(|key| openapi.get(key));
    let properties = entries(&openapi["properties"]).map(|(_, property)| property);
    !items(&openapi[RULES]).is_empty()
        || elements
            .into_iter()
            .flatten()
            .chain(properties)
            .any(has_rules)
}

#[derive(Default)]
struct Compiler {
    errors: Vec<FieldError>,
    total_cost: u64,
    /// The most expensive expressions, with their paths.
    contributors: Vec<(u64, String)>,
}

/// A node of the schema.
#[derive(Clone, Copy)]
struct Site<'s> {
    openapi: &'s Value,
    schema: &'s Arc<Schema>,
    path: &'s Path<'s>,
    /// The most values that it can have in one object, if all enclosing lists and maps are bounded.
    occurrences: Option<u64>,
    /// The outermost enclosing list whose old and new items cannot be paired.
    uncorrelatable: Option<&'s Path<'s>>,
}

impl Compiler {
    fn place(&mut self, site: &Site) -> Option<Place> {
        let openapi = site.openapi;
        let mut properties = BTreeMap::new();
        let properties_path = Path::Field(site.path, "properties");
        for (name, property) in entries(&openapi["properties"]) {
            let place = site.schema.properties.get(name).and_then(|schema| {
                let path = &Path::Key(&properties_path, name);
                self.place(&Site {
                    openapi: property,
                    schema,
                    path,
                    ..*site
                })
            });
            properties.extend(place.map(|place| (name.clone(), place)));
        }
        let element = site.schema.element.as_ref().and_then(|schema| {
            let is_list = openapi["type"] == "array";
            let (key, bound) = if is_list {
                ("items", "maxItems")
            } else {
                ("additionalProperties", "maxProperties")
            };
            let counts = site.occurrences.zip(openapi[bound].as_u64());
            let is_unkeyed = is_list && openapi["x-kubernetes-list-type"] != "map";
            self.place(&Site {
                openapi: &openapi[key],
                schema,
                path: &Path::Field(site.path, key),
                occurrences: counts.map(|(outer, inner)| outer.saturating_mul(inner)),
                uncorrelatable: site.uncorrelatable.or(is_unkeyed.then_some(site.path)),
            })
        });
        let rules_path = Path::Field(site.path, RULES);
        let mut rules = Vec::new();
        for (index, rule) in items(&openapi[RULES]).iter().enumerate() {
            if self.errors.len() < MAX_ERRORS {
                rules.extend(self.rule(rule, &Path::Index(&rules_path, index), site));
            }
        }
        (!rules.is_empty() || !properties.is_empty() || element.is_some()).then(|| Place {
            schema: site.schema.clone(),
            type_name: text(&openapi["type"]).to_owned(),
            rules,
            element: element.map(Box::new),
            properties,
        })
    }

    fn rule(&mut self, rule: &Value, path: &Path, site: &Site) -> Option<Rule> {
        let at = |field: &str| format!("{path}.{field}");
        let errors = check_fields(rule, path, site.openapi);
        if !errors.is_empty() {
            self.errors.extend(errors);
            return None;
        }
        let Some(ty) = site.schema.ty.clone() else {
            let detail = "internal error: failed to construct type information for x-kubernetes-validations rules: \
                unable to convert structural schema to CEL declarations";
            self.errors.push(FieldError::internal(
                format!("{}.{RULES}", site.path),
                detail,
            ));
            return None;
        };
        let optional_old_self = rule["optionalOldSelf"] == true;
        let old_type = if optional_old_self {
            Type::optional(ty.clone())
        } else {
            ty.clone()
        };
        let environment = Environment::default()
            .declare("self", ty, Some(site.schema.clone()))
            .declare("oldSelf", old_type, Some(site.schema.clone()));
        let program = self.expression(rule, "rule", path, &environment)?;
        let fitting = REQUEST_BYTES / (site.schema.min_bytes + 1);
        let cost = program
            .estimated_cost
            .saturating_mul(site.occurrences.unwrap_or(fitting));
        self.count(cost, "rule", path);
        let mut message_expression = None;
        if let source = text(&rule["messageExpression"])
            && !source.is_empty()
            && let Some(program) = self.expression(rule, "messageExpression", path, &environment)
        {
            self.count(program.estimated_cost, "messageExpression", path);
            message_expression = Some((program, source.to_owned()));
        }
        match (
            program.uses("oldSelf"),
            site.uncorrelatable,
            &rule["optionalOldSelf"],
        ) {
            (true, Some(list), _) => {
                let detail = format!(
                    "oldSelf cannot be used on the uncorrelatable portion of the schema within {list}"
                );
                self.errors
                    .push(FieldError::invalid(at("rule"), text(&rule["rule"]), detail));
            }
            (false, _, Value::Bool(value)) => {
                let detail = "may not be set if oldSelf is not used in rule";
                self.errors
                    .push(FieldError::invalid(at("optionalOldSelf"), *value, detail));
            }
            _ => {}
        }
        Some(Rule {
            program,
            source: text(&rule["rule"]).trim().to_owned(),
            message: text(&rule["message"]).trim().to_owned(),
            message_expression,
            reason: text(&rule["reason"]).to_owned(),
            field_path: field_path::resolve(text(&rule["fieldPath"]), site.openapi)?,
            optional_old_self,
        })
    }

    /// Compiles the field `rule` or `messageExpression`.
    fn expression(
        &mut self,
        rule: &Value,
        field: &str,
        path: &Path,
        environment: &Environment,
    ) -> Option<Program> {
        let (expected, prefix, wrong_type) = match field {
            "rule" => (Type::BOOL, "", "cel expression must evaluate to a bool"),
            _ => (
                Type::STRING,
                "messageExpression ",
                "messageExpression must evaluate to a string",
            ),
        };
        let detail = match Program::compile(text(&rule[field]), environment) {
            Ok(program) if program.result.is(&expected) => return Some(program),
            Ok(_) => wrong_type.to_owned(),
            Err(error) => format!("{prefix}compilation failed: {error}"),
        };
        // Kubernetes shows its internal struct.
        let shown = json!({
            "Rule": text(&rule["rule"]),
            "Message": text(&rule["message"]),
            "MessageExpression": text(&rule["messageExpression"]),
            "Reason": rule["reason"],
            "FieldPath": text(&rule["fieldPath"]),
            "OptionalOldSelf": rule["optionalOldSelf"],
        });
        self.errors.push(FieldError::invalid(
            format!("{path}.{field}"),
            shown,
            detail,
        ));
        None
    }

    fn count(&mut self, cost: u64, field: &str, path: &Path) {
        self.total_cost = self.total_cost.saturating_add(cost);
        if exceeds(cost, MAX_RULE_COST) {
            let what = format!("estimated {field} cost");
            self.errors.push(too_costly(
                format!("{path}.{field}"),
                &what,
                cost,
                MAX_RULE_COST,
            ));
        }
        let last = self.contributors.get(NAMED_CONTRIBUTORS - 1);
        if cost > last.map_or(MAX_SCHEMA_COST / 100, |(cost, _)| *cost) {
            self.contributors.push((cost, format!("{path}.{field}")));
            self.contributors.sort_by_key(|(cost, _)| Reverse(*cost));
            self.contributors.truncate(NAMED_CONTRIBUTORS);
        }
    }
}

/// The checks that need no compiler.
fn check_fields(rule: &Value, path: &Path, openapi: &Value) -> Vec<FieldError> {
    let at = |field: &str| format!("{path}.{field}");
    let invalid =
        |field: &str, detail: &str| FieldError::invalid(at(field), text(&rule[field]), detail);
    let is_blank = |field: &str| text(&rule[field]).trim().is_empty();
    let is_only_spaces = |field: &str| is_blank(field) && !text(&rule[field]).is_empty();
    let has_line_breaks = |field: &str| text(&rule[field]).trim().contains(['\n', '\r']);
    let mut errors = Vec::new();
    if is_blank("rule") {
        errors.push(FieldError::required(at("rule"), "rule is not specified"));
    } else if is_only_spaces("message") {
        errors.push(invalid("message", "must be non-empty if specified"));
    } else if has_line_breaks("message") {
        errors.push(invalid("message", "must not contain line breaks"));
    } else if has_line_breaks("rule") && is_blank("message") {
        let detail = "message must be specified if rule contains line breaks";
        errors.push(FieldError::required(at("message"), detail));
    }
    if is_only_spaces("messageExpression") {
        let detail = "messageExpression must be non-empty if specified";
        errors.push(FieldError::required(at("messageExpression"), detail));
    }
    if let Some(reason) = rule["reason"]
        .as_str()
        .filter(|reason| !REASONS.contains(reason))
    {
        errors.push(FieldError::not_supported(at("reason"), reason, &REASONS));
    }
    if is_only_spaces("fieldPath") {
        errors.push(invalid("fieldPath", "must be non-empty if specified"));
    }
    if text(&rule["fieldPath"]).contains(['\n', '\r']) {
        errors.push(invalid("fieldPath", "must not contain line breaks"));
    }
    if field_path::resolve(text(&rule["fieldPath"]), openapi).is_none() {
        errors.push(invalid("fieldPath", "must be a valid path"));
    }
    errors
}

fn too_costly(path: String, what: &str, cost: u64, limit: u64) -> FieldError {
    let factor = match cost as f64 / limit as f64 {
        factor if factor > 100.0 => "more than 100x".to_owned(),
        factor => format!("{factor:.1}x"),
    };
    let advice = "try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared";
    FieldError::forbidden(
        path,
        format!("{what} exceeds budget by factor of {factor} ({advice})"),
    )
}
