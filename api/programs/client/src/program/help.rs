//! The help of both programs, with the commands grouped by task. clap itself has only one list of commands.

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

const GLOBAL_FLAGS: &str = "\
kubectl's global flags work before or after a command:
  --kubeconfig --context --namespace --server --cluster --user --token --as --as-group --as-uid
  --certificate-authority --client-certificate --client-key --tls-server-name
  --insecure-skip-tls-verify --request-timeout";

/// Leaves out the commands that `program` lacks, and groups without any.
pub fn grouped(program: Command) -> Command {
    let (header, mut commands) = (program.get_styles().get_header(), String::new());
    for (title, names) in GROUPS {
        let group = Vec::from_iter(
            names
                .split(' ')
                .filter_map(|name| program.find_subcommand(name)),
        );
        if group.is_empty() {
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
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{commands}{header}Options:{header:#}\n{{options}}\n\n{GLOBAL_FLAGS}{{after-help}}"
    );
    program.help_template(template)
}
