//! `reckon secrets`: shows how Secrets are encrypted, enables that, and rotates the key.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use http::Method;
use serde_json::{Value, json};
use types::json::{items, text};

use super::Connection;
use crate::output::{self, table};
use crate::secret_keys;

const PATH: &str = "/reckon/v1/encryption";

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon secrets status

  # Encrypt the Secrets of an upgraded cluster
  reckon secrets new-key /var/lib/reckon/pki/secrets.key    then copy the file to every server
  reckon secrets enable

  # Rotate the key
  reckon secrets new-key /var/lib/reckon/pki/secrets.key    then copy the file to every server
  reckon secrets rotate

No server needs a restart. Keep a copy of the key file apart from your backups: they cannot be restored without it.")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show whether Secrets are encrypted, and which keys each server has
    #[command(after_help = "\
Examples:
  reckon secrets status

The exit code is 1 if a member does not answer or lacks the key.")]
    Status(Connection),
    /// Add a key to a key file on this machine, or create the file
    #[command(after_help = "\
Examples:
  reckon secrets new-key /var/lib/reckon/pki/secrets.key")]
    NewKey {
        /// The key file, by default pki/secrets.key in a server's data directory
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Encrypt all current and future Secrets, once every member has the same key
    #[command(after_help = "\
Examples:
  reckon secrets enable

Versions that were written before stay unencrypted in history and in backups, so change those values.")]
    Enable(Connection),
    /// Switch to the newest key of the key file or the KMS, once every member has it
    #[command(after_help = "\
Examples:
  reckon secrets rotate

History is not rewritten, and stays readable without the old key. Backups need the old key until they are written to again.")]
    Rotate(Connection),
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let (connection, action, advice) = match args.command {
        Command::NewKey { file } => {
            let id = secret_keys::add_key(&file)?;
            output::print(None, &json!({}), || {
                format!(
                    "Added the key {id} to {}. Copy the file to every server, and keep a copy apart from your backups.\nThen run 'reckon \
                     secrets enable', or 'reckon secrets rotate' if Secrets are encrypted already.\n",
                    file.display()
                )
            })?;
            return Ok(ExitCode::SUCCESS);
        }
        Command::Status(connection) => (connection, None, ""),
        Command::Enable(connection) => (
            connection,
            Some("enable"),
            "\nVersions that were written before stay unencrypted in history and in backups, so change those values.\n",
        ),
        Command::Rotate(connection) => (
            connection,
            Some("rotate"),
            "\nOnce every member uses this key and each backup has been written to again, delete the older keys.\n",
        ),
    };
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
