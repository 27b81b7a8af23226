//! Accepts kubectl's global flags where kubectl does. clap's own global flags cannot share a name with a command's flag.

use clap::{Arg, Command};
use std::ffi::OsString;

/// It has every global flag.
const EXAMPLE: &str = "why";

/// Moves the flags before the command to after it, and rewrites `--server`, `--cluster`, `--user`, `-o wide`, `-o csv`, `-o name` and
/// `--wait DURATION` as they are defined.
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
        let value = if value.is_none() && takes_next_word(flag) {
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
        // A command that also runs alone, as `retention` does, leaves the flags to its subcommand.
        let next = words.peek().and_then(|name| command.find_subcommand(name));
        if next.is_some() && command.is_args_conflicts_with_subcommands_set() {
            continue;
        }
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
    let first_own = arranged.len();
    while let Some(word) = words.next_if(|word| *word != "--") {
        let (name, value) = split(word);
        arranged.push(match find(command, name).and_then(Arg::get_long) {
            Some("wait") if value.is_none() => {
                let is_named = has_argument(command, &arranged[first_own..]);
                joined(name, words.next_if(|next| is_duration(next, is_named)))
            }
            Some("output") => {
                let own_flag = |format: &str| flag_for_format(command, format);
                let format = value.or_else(|| words.next_if(|next| own_flag(next).is_some()));
                format.and_then(own_flag).unwrap_or(word).to_owned()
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

/// Whether the word after `--wait` is its value, which `undo` and `restore` do not require. A bare number is a revision in
/// `undo --wait 1042`, and seconds once the changes are named, as in `undo 1042 --wait 300`.
fn is_duration(word: &str, is_named: bool) -> bool {
    let starts_with_digit = word.starts_with(|first: char| first.is_ascii_digit());
    let has_unit = word.parse::<u64>().is_err();
    starts_with_digit && !word.contains('/') && (has_unit || is_named)
}

/// Whether one of the words is neither a flag nor a flag's value.
fn has_argument(command: &Command, words: &[String]) -> bool {
    let mut words = words.iter();
    while let Some(word) = words.next() {
        if !word.starts_with('-') {
            return true;
        }
        let (name, value) = split(word);
        if value.is_none() && find(command, name).is_some_and(takes_next_word) {
            words.next();
        }
    }
    false
}

fn takes_next_word(flag: &Arg) -> bool {
    flag.get_action().takes_values() && !flag.is_require_equals_set()
}

/// The command's own flag that stands for an output format, if it has one.
fn flag_for_format(command: &Command, format: &str) -> Option<&'static str> {
    let flag = match format {
        "wide" => "--wide",
        "csv" => "--csv",
        "name" => "--only-names",
        _ => return None,
    };
    find(command, flag).map(|_| flag)
}

/// `--as=ann`, `-nshop` and `-n=shop` have their values attached.
fn split(word: &str) -> (&str, Option<&str>) {
    let parts = if word.starts_with("--") {
        word.split_once('=')
    } else {
        word.split_at_checked(2)
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| (name, value.trim_start_matches('=')))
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
