//! Writes docs/reference/routes.md from the OpenAPI document.

use serde_json::Value;

use super::{escape, table};

const INTRODUCTION: &str = "\
# Routes

Every route of [Reckon's own API](api.md). [openapi.json](../../api/base/protocol/openapi.json) has the fields of the bodies and answers, under the names
given here. An error is a Kubernetes `Status`.
";

pub fn page(document: &Value) -> String {
    let (mut index, mut sections) = (
        String::from("\n| Route | Purpose |\n|---|---|\n"),
        String::new(),
    );
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let title = format!("{} {path}", method.to_uppercase());
            let anchor = title
                .to_lowercase()
                .replace(' ', "-")
                .replace(['/', '{', '}', '.'], "");
            let summary = escape(operation["summary"].as_str().unwrap());
            index += &format!("| [`{title}`](#{anchor}) | {summary} |\n");
            sections += &format!("\n## `{title}`\n\n{summary}.\n\n{}", details(operation));
        }
    }
    format!("{INTRODUCTION}{index}{sections}")
}

fn details(operation: &Value) -> String {
    let mut text = String::new();
    if let Some(body) = operation.get("requestBody") {
        text += &format!("- Body: {}\n", types(&body["content"]));
    }
    for (code, response) in operation["responses"].as_object().unwrap() {
        if let Some(content) = response.get("content") {
            let note = response["description"]
                .as_str()
                .unwrap()
                .trim_start_matches("Success.");
            text += &format!("- Answer ({code}): {}.{note}\n", types(content));
        }
    }
    let parameters = operation["parameters"].as_array().unwrap().iter();
    let rows = parameters.filter(|it| it["in"] == "query").map(|it| {
        let required = if it["required"] == true {
            ", required"
        } else {
            ""
        };
        vec![
            format!("`{}`", it["name"].as_str().unwrap()),
            format!("{}{required}", it["schema"]["type"].as_str().unwrap()),
            it["description"].as_str().unwrap().to_owned(),
        ]
    });
    text + &table(&["Parameter", "Type", "Meaning"], rows)
}

fn types(content: &Value) -> String {
    let mut names = Vec::new();
    for (media_type, media) in content.as_object().unwrap() {
        match media.get("schema") {
            Some(schema) => match schema["anyOf"].as_array() {
                Some(choices) => names.extend(choices.iter().map(name)),
                None => names.push(name(schema)),
            },
            None => names.push(format!("a file (`{media_type}`)")),
        }
    }
    names.join(" or ")
}

fn name(schema: &Value) -> String {
    match schema["$ref"].as_str().and_then(|it| it.rsplit('/').next()) {
        Some(name) => format!("`{name}`"),
        None => "JSON".to_owned(),
    }
}
