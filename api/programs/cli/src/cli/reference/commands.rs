//! Writes docs/reference/commands.md from the definitions that `--help` shows.

use clap::{Arg, Args, Command, Subcommand};
use client::connection::Connection;
use client::program::{self, help::GROUPS};

use super::{escape, table};

const INTRODUCTION: &str = "\
# Commands

Every command and flag, as `reckon COMMAND --help` shows them. The commands marked \"client\" are also in [`kubectl reckon`](../start/client.md).
[Times, durations, sizes and names](input.md) describes the values.
";
const CONNECTION: &str = "
## Connection flags

The commands that talk to a cluster take these flags, before or after the command's name. After the name of a command that has its own
`--server`, `--cluster` or `--user`, write `--kube-server`, `--kube-cluster` or `--kube-user` for the flag below.
";

pub fn page(program: Command) -> String {
    let shared = program::Command::augment_subcommands(Command::new("client"));
    let mut connection =
        Connection::augment_args(Command::new("connection").disable_help_flag(true));
    connection.build();
    let mut program = program.disable_help_subcommand(true);
    program.build();
    let (mut index, mut sections) = (String::new(), String::new());
    for (title, names) in GROUPS {
        index += &format!("\n| {title} | | |\n|---|---|---|\n");
        for name in names.split(' ') {
            let command = program.find_subcommand(name).unwrap();
            let about = escape(&command.get_about().unwrap().to_string());
            let mark = shared.find_subcommand(name).map_or("", |_| "client");
            index += &format!("| [`{name}`](#reckon-{name}) | {about} | {mark} |\n");
            sections += &section(command, 2, &connection);
        }
    }
    let flags = table(&["Flag", "Meaning"], connection.get_arguments().map(row));
    let flags = flags.replace("--kube-", "--");
    format!("{INTRODUCTION}{index}{CONNECTION}{flags}{sections}")
}

fn section(command: &Command, depth: usize, connection: &Command) -> String {
    let about = command.get_long_about().or(command.get_about()).unwrap();
    let usage = command.clone().render_usage().to_string();
    let usage = Vec::from_iter(usage.trim_start_matches("Usage:").lines().map(str::trim));
    let mut text = format!(
        "\n{} {}\n\n{}\n\n```text\n{}\n```\n",
        "#".repeat(depth),
        command.get_bin_name().unwrap(),
        escape(&about.to_string()),
        usage.join("\n"),
    );
    let is_common = |argument: &&Arg| {
        let mut common = connection.get_arguments();
        common.any(|it| it.get_id() == argument.get_id() && it.get_help() == argument.get_help())
    };
    let (common, own): (Vec<_>, Vec<_>) = command.get_arguments().partition(is_common);
    let mut own = Vec::from_iter(own.into_iter().filter(|argument| {
        !argument.is_hide_set() && !matches!(argument.get_id().as_str(), "help" | "version")
    }));
    own.sort_by_key(|it| (!it.is_positional(), it.get_index(), it.get_display_order()));
    text += &table(&["Argument", "Meaning"], own.into_iter().map(row));
    match &common[..] {
        [] => {}
        all if all.len() == connection.get_arguments().count() => {
            text += "\nIt takes the [connection flags](#connection-flags).\n";
        }
        some => {
            let names = Vec::from_iter(
                some.iter()
                    .map(|it| format!("`--{}`", it.get_long().unwrap())),
            );
            text += &format!(
                "\nOf the [connection flags](#connection-flags), it takes {}.\n",
                names.join(", ")
            );
        }
    }
    let notes = command.get_after_long_help().or(command.get_after_help());
    for paragraph in notes
        .map_or_default(ToString::to_string)
        .split_terminator("\n\n")
    {
        text += &if paragraph.lines().any(|line| line.starts_with(' ')) {
            let lines = paragraph.trim_start_matches("Examples:\n").lines();
            let lines = Vec::from_iter(lines.map(|line| line.trim_prefix("  ")));
            format!("\n```text\n{}\n```\n", lines.join("\n"))
        } else {
            format!("\n{}\n", escape(paragraph))
        };
    }
    for inner in command.get_subcommands().filter(|it| !it.is_hide_set()) {
        text += &section(inner, depth + 1, connection);
    }
    text
}

fn row(argument: &Arg) -> Vec<String> {
    let short = argument
        .get_short()
        .filter(|_| argument.get_long().is_some());
    let short = short.map_or_default(|short| format!("-{short}, "));
    let help = argument.get_long_help().or(argument.get_help());
    let mut meaning = help.unwrap().to_string();
    let mut note = |label: &str, values: Vec<String>| {
        if !values.is_empty() {
            meaning += &format!(" [{label}: `{}`]", values.join("`, `"));
        }
    };
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let values = values.iter().filter(|it| !it.is_hide_set());
        note(
            "values",
            values.map(|it| it.get_name().to_owned()).collect(),
        );
        let defaults = argument.get_default_values().iter();
        let defaults =
            defaults.filter(|it| !it.is_empty() && !argument.is_hide_default_value_set());
        note(
            "default",
            defaults.map(|it| it.display().to_string()).collect(),
        );
    }
    note(
        "environment",
        Vec::from_iter(argument.get_env().map(|it| it.display().to_string())),
    );
    vec![format!("`{short}{argument}`"), meaning]
}
