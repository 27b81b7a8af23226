//! `reckon secrets status`, `enable` and `rotate`.

use std::process::ExitCode;

use anyhow::Result;
use http::Method;
use serde_json::{Value, json};
use types::json::{items, text};

use crate::connection::Connection;
use crate::output::{self, table};

const PATH: &str = "/reckon/v1/encryption";

/// Carries out `action`, if there is one, and prints the state of the encryption, followed by `advice`.
pub async fn run(connection: &Connection, action: Option<&str>, advice: &str) -> Result<ExitCode> {
    let client = connection.client()?;
    let answer = match action {
        Some(action) => {
            let path = format!("{PATH}/{action}");
            client.ask(Method::POST, &path, &json!({})).await?
        }
        None => client.get(PATH).await?,
    };
    output::print(connection.output, &answer, || described(&answer) + advice)?;
    let mut members = items(&answer["members"]).iter();
    Ok(match members.all(|member| member["error"].is_null()) {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}

/// One sentence, from the fields `state`, `provider` and `key`.
pub(super) fn summary(status: &Value) -> String {
    let holder = match text(&status["provider"]) {
        "kms" => "the KMS",
        _ => "the key file",
    };
    match text(&status["state"]) {
        "on" => format!(
            "Secrets are encrypted under the key {} of {holder}.",
            text(&status["key"])
        ),
        "starting" => "The encryption of Secrets is being set up.".to_owned(),
        _ => "Secrets are not encrypted; see 'reckon secrets --help'.".to_owned(),
    }
}

fn described(status: &Value) -> String {
    let members = items(&status["members"]);
    let row = |member: &Value| {
        let cell = |field| member[field].as_str().unwrap_or("-").to_owned();
        ["name", "keyInUse", "newestKey"].map(cell).to_vec()
    };
    let mut described = format!(
        "{}\nSecrets: {}, of which {} unencrypted. Shredded names: {}.\n\n{}",
        summary(status),
        status["secrets"],
        status["unencryptedSecrets"],
        status["shreddedNames"],
        table(
            &["MEMBER", "KEY IN USE", "NEWEST KEY"],
            members.iter().map(row).collect()
        ),
    );
    for member in members {
        if let Some(error) = member["error"].as_str() {
            described += &format!("\n{}: {error}\n", text(&member["name"]));
        }
    }
    described
}
