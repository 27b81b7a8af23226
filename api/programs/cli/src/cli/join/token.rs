//! Join tokens as the command line takes them: `ID.SECRET.PIN`, where the id says what the token is for.

use std::path::PathBuf;

use anyhow::{Result, bail};

const VARIABLE: &str = "RECKON_TOKEN";

#[derive(clap::Args)]
#[group(skip)]
pub struct TokenArgs {
    /// The join token; needed only at the first start [default: $RECKON_TOKEN]
    #[arg(long, conflicts_with = "token_file")]
    token: Option<String>,
    /// Read the join token from this file, which keeps it out of the process list
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

impl TokenArgs {
    /// Call it only when a token is needed: after the first start the file may be gone.
    pub fn read(&self) -> Result<Option<Token>> {
        let text = match &self.token_file {
            Some(path) => Some(super::read(path)?),
            None => self.token.clone().or_else(|| std::env::var(VARIABLE).ok()),
        };
        text.map(|text| Token::parse(text.trim())).transpose()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Of `reckon member add`, for one server.
    Invitation,
    Server,
    Agent,
}

pub struct Token {
    pub kind: Kind,
    pub(super) text: String,
}

impl Token {
    fn parse(text: &str) -> Result<Self> {
        let parts: Vec<&str> = text.split('.').filter(|part| !part.is_empty()).collect();
        let kind = match parts[..] {
            [id, _, _] if id.starts_with("server-") => Kind::Server,
            [id, _, _] if id.starts_with("agent-") => Kind::Agent,
            [id, _, _] if id.parse::<u64>().is_ok() => Kind::Invitation,
            _ => bail!(
                "the token is malformed: expected ID.SECRET.PIN, as printed by 'reckon token create' or 'reckon member add'"
            ),
        };
        let text = parts.join(".");
        Ok(Self { kind, text })
    }

    /// The digest by which the cluster's authority is recognised. Never empty.
    pub(super) fn pin(&self) -> &str {
        self.text.rsplit('.').next().unwrap_or(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_says_what_a_token_is_for() {
        for (text, expected) in [
            ("4.secret.pin", Some(Kind::Invitation)),
            ("server-ab.secret.pin", Some(Kind::Server)),
            ("agent-ab.secret.pin", Some(Kind::Agent)),
            ("agent-ab.secret.", None),
            ("agent-ab.secret", None),
            ("other.secret.pin", None),
            ("", None),
        ] {
            let token = Token::parse(text).ok();
            assert_eq!(token.as_ref().map(|token| token.kind), expected, "{text}");
            assert!(token.is_none_or(|token| token.pin() == "pin"));
        }
    }
    #[test]
    fn a_file_may_start_with_a_byte_order_mark() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "\u{feff}agent-ab.secret.pin\r\n").unwrap();
        let args = TokenArgs {
            token: None,
            token_file: Some(file.path().into()),
        };
        assert_eq!(args.read().unwrap().unwrap().kind, Kind::Agent);
    }
}
