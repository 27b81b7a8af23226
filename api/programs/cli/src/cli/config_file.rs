//! `--config FILE`: a TOML file whose keys are a command's long flags. Its entries become arguments, so flags are defined and validated once.
//!
//! An entry is dropped when the command line has the same flag, or one that conflicts with it.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use clap::{Arg, ArgAction, Command};
use toml::Value;

const FLAG: &str = "config";

/// `arguments`, from the program's name on, with those of the file that they name, if any.
pub fn expand(program: &Command, mut arguments: Vec<OsString>) -> Result<Vec<OsString>> {
    let command = arguments
        .get(1)
        .and_then(|name| program.find_subcommand(name));
    let Some(command) = command.filter(|command| by_long(command, FLAG).is_some()) else {
        return Ok(arguments);
    };
    let Some(path) = config_path(&arguments) else {
        return Ok(arguments);
    };
    let from_file = std::fs::read_to_string(&path)
        .map_err(anyhow::Error::from)
        .and_then(|text| arguments_of(command, &text, &arguments))
        .with_context(|| format!("failed to load the configuration file {}", path.display()))?;
    arguments.splice(2..2, from_file.into_iter().map(OsString::from));
    Ok(arguments)
}

fn config_path(arguments: &[OsString]) -> Option<PathBuf> {
    arguments.iter().enumerate().find_map(|(index, argument)| {
        match argument.as_bytes().strip_prefix(b"--config")? {
            [] => arguments.get(index + 1).map(PathBuf::from),
            [b'=', path @ ..] => Some(std::ffi::OsStr::from_bytes(path).into()),
            _ => None,
        }
    })
}

fn by_long<'a>(command: &'a Command, long: &str) -> Option<&'a Arg> {
    let mut flags = command.get_arguments();
    flags.find(|flag| flag.get_long() == Some(long))
}

fn arguments_of(command: &Command, text: &str, given: &[OsString]) -> Result<Vec<String>> {
    let given: Vec<&Arg> = given
        .iter()
        .filter_map(|argument| {
            let argument = argument.to_string_lossy();
            by_long(command, argument.strip_prefix("--")?.split('=').next()?)
        })
        .collect();
    let table = crate::installation::parse(text)?;
    let mut arguments = Vec::new();
    for (key, value) in &table {
        let Some(flag) = by_long(command, key).filter(|_| key != FLAG) else {
            bail!(
                "unknown key '{key}': the keys are the long flags of 'reckon {} --help'",
                command.get_name()
            );
        };
        let entry = entry(flag, key, value)?;
        let excludes =
            |one: &Arg, other: &Arg| command.get_arg_conflicts_with(one).contains(&other);
        let overrides =
            |given: &&Arg| *given == flag || excludes(given, flag) || excludes(flag, given);
        if !given.iter().any(overrides) {
            arguments.extend(entry);
        }
    }
    Ok(arguments)
}

fn entry(flag: &Arg, key: &str, value: &Value) -> Result<Vec<String>> {
    let argument = |value: &Value| match value {
        Value::String(text) => Ok(format!("--{key}={text}")),
        Value::Integer(number) => Ok(format!("--{key}={number}")),
        Value::Boolean(is_on)
            if flag
                .get_possible_values()
                .iter()
                .any(|it| it.get_name() == "true") =>
        {
            Ok(format!("--{key}={is_on}"))
        }
        other => bail!(
            "'{key}' takes a string or an integer, not a value of type {}",
            other.type_str()
        ),
    };
    match (flag.get_action(), value) {
        (ArgAction::SetTrue, Value::Boolean(true)) => Ok(vec![format!("--{key}")]),
        (ArgAction::SetTrue, Value::Boolean(false)) => Ok(Vec::new()),
        (ArgAction::SetTrue, _) => bail!("'{key}' takes true or false"),
        (ArgAction::Append, Value::Array(values)) => values.iter().map(argument).collect(),
        _ => Ok(vec![argument(value)?]),
    }
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::*;
    use crate::cli::Cli;

    /// The arguments that `file` adds to `line`. The whole must parse.
    fn added(line: &str, file: &str) -> Result<String> {
        let path = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&path, file).unwrap();
        let line = format!("reckon {line} --config={}", path.path().display());
        let given: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let all = expand(&Cli::command(), given.clone())?;
        Cli::try_parse_from(&all)?;
        let added = &all[2..2 + all.len() - given.len()];
        Ok(added.join(" ".as_ref()).into_string().unwrap())
    }

    #[test]
    fn entries_become_arguments_unless_the_command_line_overrides_them() {
        let join = "join = 'https://a:1'\ntoken-file = 'f'";
        for (line, file, expected) in [
            ("server", "init = true", "--init"),
            (
                "server --init",
                "enable-bootstrap-token-auth = false",
                "--enable-bootstrap-token-auth=false",
            ),
            ("server --init", "no-load-balancer = false", ""),
            ("server --init", "node-grace = 8", "--node-grace=8"),
            (
                "server --init",
                "node-grace = '1m30s'",
                "--node-grace=1m30s",
            ),
            (
                "server --init",
                "snapshot-log-bytes = '64Mi'",
                "--snapshot-log-bytes=64Mi",
            ),
            (
                "server --init",
                "tls-san = ['a', 'b']",
                "--tls-san=a --tls-san=b",
            ),
            ("server --init --tls-san c", "tls-san = ['a', 'b']", ""),
            ("server --init --name=a", "name = 'b'", ""),
            ("server --token t", join, "--join=https://a:1"),
            ("server --inspect", join, ""),
            (
                "server --inspect",
                "init = true\ndata-dir = 'd'",
                "--data-dir=d",
            ),
            ("agent --remove", "label = ['a=b']", "--label=a=b"),
        ] {
            assert_eq!(added(line, file).unwrap(), expected, "{line}; {file}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (file, cause) in [
            ("data_dir = 'd'", "unknown key 'data_dir'"),
            ("max-pods = 1", "unknown key 'max-pods'"),
            ("config = 'other'", "unknown key 'config'"),
            ("no-load-balancer = 'yes'", "takes true or false"),
            ("name = ['a']", "not a value of type array"),
            ("name = true", "not a value of type boolean"),
            ("listen = 'nowhere'", "--listen"),
            ("name = 'a'\ntoken = secret", "line 2"),
        ] {
            let error = format!("{:#}", added("server --init", file).unwrap_err());
            assert!(
                error.contains(cause) && !error.contains("secret"),
                "{error}"
            );
        }
    }

    /// Most of their settings are commented out as `#key = value`.
    #[test]
    fn every_setting_of_the_packaged_files_is_valid() {
        let server = include_str!("../../../../../packaging/server.toml");
        let agent = include_str!("../../../../../packaging/agent.toml");
        let program = Cli::command();
        for (name, file) in [("server", server), ("agent", agent)] {
            let lines = file.lines().map(|line| line.trim_start_matches('#'));
            let settings: Vec<&str> = lines.filter(|line| !line.starts_with(' ')).collect();
            let command = program.find_subcommand(name).unwrap();
            let arguments = arguments_of(command, &settings.join("\n"), &[]).unwrap();
            assert!(arguments.len() > 3, "{arguments:?}");
        }
    }
}
