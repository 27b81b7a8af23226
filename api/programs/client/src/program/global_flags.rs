//! Accepts kubectl's global flags where kubectl does. clap's own global flags cannot share a name with a command's flag.

use clap::{Arg, Command};
use std::ffi::OsString;

/// It has every global flag.
const EXAMPLE: &str = "why";

/// Moves the flags before the command to after it, and rewrites `--server`, `--cluster`, `--user`, `-o wide` and `-o csv` as they are defined.
pub fn arrange(program: &Command, arguments: Vec<OsString>) -> Vec<OsString> {
    let words: Option<Vec<&str>> = arguments.iter().map(|word| word.to_str()).collect();
    let arranged = words.and_then(|words| rearranged(program, &words));
    arranged.map_or(arguments, |words| {
        words.into_iter().map(Into::into).collect()
    })
}

/// None leaves the arguments to clap, which reports what is wrong with them.
fn rearranged(program: &Command, words: &[&str]) -> Option<Vec<String>> {
    let (mut words, mut leading) = (words.iter().copied().peekable(), Vec::new());
    let mut arranged = vec![words.next()?.to_owned()];
    while let Some(word) = words.next_if(|word| word.starts_with('-')) {
        let (name, value) = split(word);
        let flag = find(program.find_subcommand(EXAMPLE)?, name)?;
        let value =
            if value.is_none() && flag.get_action().takes_values() && !flag.is_require_equals_set()
            {
                Some(words.next()?)
            } else {
                value
            };
        leading.push((format!("--{}", flag.get_long()?), value));
    }
    let mut command = program;
    while let Some(inner) = words.peek().and_then(|name| command.find_subcommand(name)) {
        command = inner;
        arranged.push(words.next()?.to_owned());
        let own = leading.extract_if(.., |(name, _)| find(command, name).is_some());
        arranged.extend(own.map(|(name, value)| joined(&name, value)));
    }
    // As with kubectl, a command that needs no namespace ignores it.
    arranged.extend(
        leading
            .iter()
            .filter(|(name, _)| name != "--namespace")
            .map(|(name, value)| joined(name, *value)),
    );
    while let Some(word) = words.next_if(|word| *word != "--") {
        let (name, value) = split(word);
        arranged.push(match find(command, name).and_then(Arg::get_long) {
            Some("output") => {
                let has_flag = |format: &&str| {
                    matches!(*format, "wide" | "csv")
                        && find(command, &format!("--{format}")).is_some()
                };
                let format = match value {
                    Some(value) => Some(value).filter(has_flag),
                    None => words.next_if(has_flag),
                };
                format.map_or_else(|| word.to_owned(), |format| format!("--{format}"))
            }
            Some(long) if long.starts_with("kube-") || long == "v" => {
                joined(&format!("--{long}"), value)
            }
            _ => word.to_owned(),
        });
    }
    arranged.extend(words.map(str::to_owned));
    Some(arranged)
}

/// `--as=ann`, `-nshop` and `-n=shop` have their values attached.
fn split(word: &str) -> (&str, Option<&str>) {
    let parts = match word.starts_with("--") {
        true => word.split_once('='),
        false => word
            .split_at_checked(2)
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| (name, value.trim_start_matches('='))),
    };
    parts.map_or((word, None), |(name, value)| (name, Some(value)))
}

fn joined(name: &str, value: Option<&str>) -> String {
    value.map_or(name.to_owned(), |value| format!("{name}={value}"))
}

/// A command's own flag comes before kubectl's of the same name.
fn find<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    let by_long = |long: &str| {
        command
            .get_arguments()
            .find(|flag| flag.get_long() == Some(long))
    };
    let bare = name.strip_prefix('-')?;
    match bare.strip_prefix('-') {
        Some(long) => by_long(long).or_else(|| by_long(&format!("kube-{long}"))),
        None => command
            .get_arguments()
            .find(|flag| {
                flag.get_short()
                    .is_some_and(|short| bare.starts_with(short))
            })
            .or_else(|| by_long(bare)),
    }
}
