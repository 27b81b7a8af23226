//! Generates the OpenAPI 3.1 document from the table of routes.

use crate::routes::{Answer, NAME_SEGMENT, PREFIX, Parameter, ParameterType, ROUTES, Route};
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

const JSON: &str = "application/json";

/// The document that `GET /reckon/v1/openapi.json` serves.
pub fn document() -> Value {
    let mut settings = SchemaSettings::draft2020_12();
    settings.definitions_path = "/components/schemas".into();
    // The defaults only serve to read the answers of earlier releases.
    let settings = settings.with_transform(RecursiveTransform(|schema: &mut Schema| {
        schema.remove("default");
    }));
    let mut requests = settings.clone().for_deserialize().into_generator();
    let mut answers = settings.for_serialize().into_generator();
    let mut paths = json!({});
    for route in ROUTES {
        paths[format!("{PREFIX}{}", route.path)][route.method.to_lowercase()] =
            operation(route, &mut requests, &mut answers);
    }
    let mut schemas = answers.take_definitions(true);
    schemas.extend(requests.take_definitions(true));
    schemas.sort_keys();
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Reckon",
            "version": "v1",
            "description": "Reckon's own API. Later releases may add fields and enumeration values to its answers.",
        },
        "paths": paths,
        "components": {"schemas": schemas},
    })
}

fn operation(
    route: &Route,
    requests: &mut SchemaGenerator,
    answers: &mut SchemaGenerator,
) -> Value {
    let mut parameters = Vec::from_iter(route.query.iter().map(parameter));
    if route.path.contains(NAME_SEGMENT) {
        let schema = json!({"type": "string"});
        parameters.push(json!({"name": "name", "in": "path", "required": true, "schema": schema}));
    }
    let mut operation = json!({
        "summary": route.summary,
        "parameters": parameters,
        "responses": {
            route.code.to_string(): response(route, answers),
            "default": {"description": "An error, as a Kubernetes Status."},
        },
    });
    if let Some(body) = route.body {
        let content = json!({JSON: {"schema": body(requests)}});
        operation["requestBody"] = json!({"required": true, "content": content});
    }
    operation
}

fn parameter(parameter: &Parameter) -> Value {
    let of_type = match parameter.of_type {
        ParameterType::Text => "string",
        ParameterType::Number => "integer",
        ParameterType::Flag => "boolean",
    };
    let mut described = json!({
        "name": parameter.name,
        "in": "query",
        "required": parameter.is_required,
        "description": parameter.description,
        "schema": {"type": of_type},
    });
    if parameter.is_deprecated {
        described["deprecated"] = json!(true);
    }
    described
}

fn response(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let (mut description, mut content, mut schemas) = ("Success.", json!({}), Vec::new());
    for answer in route.answers {
        match answer {
            Answer::Json(schema) => schemas.push(schema(generator)),
            Answer::Lines(schema) => {
                description = "Success. A stream has one value on each line that is not empty.";
                schemas.push(schema(generator));
            }
            Answer::File => content["application/octet-stream"] = json!({}),
        }
    }
    content[JSON]["schema"] = match &schemas[..] {
        [one] => json!(one),
        several => json!({"anyOf": several}),
    };
    json!({"description": description, "content": content})
}
