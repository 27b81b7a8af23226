//! `reckon secrets status`, `enable` and `rotate`.

use std::process::ExitCode;

use anyhow::Result;
use http::Method;
use protocol::{Encryption, EncryptionState, EncryptionSummary, KeyProvider, MemberKeys, Received};

use crate::connection::Connection;
use crate::output::{self, cell, table};

const PATH: &str = "/reckon/v1/encryption";

/// Carries out `action`, if there is one, and prints the state of the encryption, followed by `advice`.
pub async fn run(connection: &Connection, action: Option<&str>, advice: &str) -> Result<ExitCode> {
    let client = connection.client()?;
    let answer: Received<Encryption> = match action {
        Some(action) => {
            let path = format!("{PATH}/{action}");
            client.ask(Method::POST, &path).await?
        }
        None => client.read(PATH).await?,
    };
    output::print(connection.output, &answer, || described(&answer) + advice)?;
    let mut members = answer.members.iter();
    Ok(if members.all(|member| member.error.is_none()) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// One sentence.
pub(super) fn summary(status: &EncryptionSummary) -> String {
    let holder = match status.provider {
        Some(KeyProvider::Kms) => "the KMS",
        _ => "the key file",
    };
    match status.state {
        EncryptionState::On => format!(
            "Secrets are encrypted under the key {} of {holder}.",
            status.key.as_deref().unwrap_or_default()
        ),
        EncryptionState::Starting => "The encryption of Secrets is being set up.".to_owned(),
        _ => "Secrets are not encrypted; see 'reckon secrets --help'.".to_owned(),
    }
}

fn described(status: &Encryption) -> String {
    let members = &status.members;
    let row = |member: &MemberKeys| {
        vec![
            member.name.clone(),
            cell(&member.key_in_use),
            cell(&member.newest_key),
        ]
    };
    let mut described = format!(
        "{}\nSecrets: {}, of which {} unencrypted. Shredded names: {}.\n\n{}",
        summary(&status.summary),
        status.secrets,
        status.unencrypted_secrets,
        status.shredded_names,
        table(
            &["MEMBER", "KEY IN USE", "NEWEST KEY"],
            members.iter().map(row).collect()
        ),
    );
    for member in members {
        if let Some(error) = &member.error {
            described += &format!("\n{}: {error}\n", member.name);
        }
    }
    described
}
