//! `-h`: one screen, with the flags that most people need, the start of their descriptions, and the first examples.

use clap::{Arg, Command};

/// The flags that `-h` shows, for the commands that have too many to show all.
#[rustfmt::skip]
const COMMON_FLAGS: &[(&str, &str)] = &[
    ("up", "data-dir servers agents simulated-nodes api-port archive"),
    ("server", "init join token config name data-dir advertise tls-san virtual-ip archive"),
    ("agent", "server token config name data-dir node-ip label taint pod-network"),
    ("doctor", "role join bundle skip"),
    ("mirror", "kubeconfig context in-cluster namespace data-dir listen audit-log delegate-auth"),
    ("import", "check accept pki data-dir members"),
    ("why", "namespace all-namespaces at revision output"),
    ("history", "namespace all-namespaces since until user verb field follow output"),
    ("diff", "namespace all-namespaces since until summary output"),
    ("replay", "since until namespace controller break-on"),
    ("plan", "filename force-conflicts delete drain lose at namespace"),
    ("apply", "filename force-conflicts namespace dry-run wait undo-on-failure"),
    ("undo", "user since release namespace dry-run restart wait"),
    ("restore", "at before namespace all-namespaces backup dry-run restart wait"),
    ("fork", "at backup data-dir api-port recovery-key-file"),
    ("access", "role can since until at group namespace csv"),
    ("export", "format namespace all-namespaces since until user verb"),
    ("backup create", "backup new-base"),
    ("backup verify", "backup recovery-key-file max-age live"),
    ("recover", "backup at data-dir recovery-key-file keep-running drill dry-run"),
];
/// `reckon -h` does not list them either, and they work as in kubectl.
const CONNECTION_FLAGS: &str = "kubeconfig context";
const EXAMPLES: &str = "Examples:\n";
const MAX_EXAMPLES: usize = 3;
/// The program has no flags to list, and so has room for one more.
const MAX_PROGRAM_EXAMPLES: usize = 4;

/// `path` is empty for the program. A subcommand without examples takes its own from `inherited`.
pub(super) fn shorten(command: Command, path: &str, inherited: &str) -> Command {
    let common = COMMON_FLAGS.iter().find(|(name, _)| *name == path);
    let is_shown = |flag: &Arg| match (flag.get_long(), common) {
        (None, _) => true,
        (Some(long), Some((_, flags))) => flags.split(' ').any(|it| it == long),
        (Some(long), None) => !CONNECTION_FLAGS.split(' ').any(|it| it == long),
    };
    let own = command.get_after_help().map(ToString::to_string);
    let text = own.as_deref().unwrap_or(inherited);
    let invocation = format!("reckon {path}");
    let invocation = invocation.trim_end();
    let listed = text.split_once(EXAMPLES).unwrap_or_default().1.lines();
    let examples = listed
        .take_while(|line| line.starts_with(' '))
        .filter(|line| own.is_some() || line.contains(invocation));
    let most = if path.is_empty() {
        MAX_PROGRAM_EXAMPLES
    } else {
        MAX_EXAMPLES
    };
    let mut footer = String::new();
    let mut count = 0;
    for line in examples {
        if footer.is_empty() {
            footer += EXAMPLES;
        }
        footer += &format!("{line}\n");
        count += usize::from(!line.ends_with('\\'));
        if count == most {
            break;
        }
    }
    footer += &format!("\n'{invocation} --help' has all flags, and says more.");
    command
        .mut_args(|flag| {
            if is_shown(&flag) {
                with_first_sentence(flag)
            } else {
                flag.hide(true)
            }
        })
        .mut_subcommands(|inner| {
            let path = format!("{path} {}", inner.get_name());
            shorten(inner, path.trim_start(), text)
        })
        .after_help(footer.trim_start().to_owned())
}

fn with_first_sentence(flag: Arg) -> Arg {
    let help = flag.get_help().map_or_default(ToString::to_string);
    let end = [". ", " [default"]
        .iter()
        .filter_map(|it| help.find(it))
        .min();
    let first = help[..end.unwrap_or(help.len())].to_owned();
    flag.help(first).hide_env(true)
}
