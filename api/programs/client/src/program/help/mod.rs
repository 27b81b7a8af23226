//! The help of both programs, with the commands grouped by task. clap itself has only one list of commands.

mod headings;
mod short;

use std::ffi::OsString;

use clap::Command;

/// The titles of the groups, and all commands of the full program.
pub const GROUPS: [(&str, &str); 8] = [
    (
        "Run a cluster",
        "up server agent status doctor member token upgrade clock uninstall",
    ),
    ("Adopt a Kubernetes cluster", "mirror import"),
    (
        "Investigate",
        "why history get logs diff blame effects images replay console mcp",
    ),
    ("Change and repair", "plan apply undo restore fork"),
    ("Audit", "access export verify checkpoint"),
    (
        "Keep history",
        "backup recover recovery-key retention hold usage",
    ),
    (
        "Users and keys",
        "kubeconfig certificate token-key secrets shred",
    ),
    ("Other", "version completion demo-image simulate"),
];

/// Commands for working on Reckon itself, which `-h` leaves out.
const ONLY_IN_FULL_HELP: [&str; 1] = ["simulate"];

const GLOBAL_FLAGS: &str = "\
kubectl's global flags work before or after a command:
  --kubeconfig --context --namespace --server --cluster --user --token --as --as-group --as-uid
  --certificate-authority --client-certificate --client-key --tls-server-name
  --insecure-skip-tls-verify --request-timeout";

/// Gives `program` the short help if `arguments` has `-h`, and otherwise the full one.
pub fn arrange(program: Command, arguments: &[OsString]) -> Command {
    let is_short = arguments.iter().any(|word| word == "-h");
    let program = grouped(program, is_short);
    if is_short {
        short::shorten(program, "", "")
    } else {
        headings::add(program)
    }
}

/// Leaves out the commands that `program` lacks, and groups without any.
fn grouped(program: Command, is_short: bool) -> Command {
    let (header, mut commands) = (program.get_styles().get_header(), String::new());
    for (title, names) in GROUPS {
        let group = Vec::from_iter(
            names
                .split(' ')
                .filter(|name| !is_short || !ONLY_IN_FULL_HELP.contains(name))
                .filter_map(|name| program.find_subcommand(name)),
        );
        if group.is_empty() {
            continue;
        }
        if is_short {
            let names = Vec::from_iter(group.iter().map(|command| command.get_name()));
            commands += &format!("{header}{title:<28}{header:#}{}\n", names.join(" "));
            continue;
        }
        commands += &format!("{header}{title}:{header:#}\n");
        for command in group {
            commands += &format!(
                "  {:<14}{}\n",
                command.get_name(),
                command.get_about().unwrap_or_default()
            );
        }
        commands.push('\n');
    }
    let list = if is_short {
        commands.trim_end().to_owned()
    } else {
        format!("{commands}{header}Options:{header:#}\n{{options}}\n\n{GLOBAL_FLAGS}")
    };
    let template =
        format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{list}{{after-help}}");
    program.help_template(template)
}
