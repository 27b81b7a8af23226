//! The error with which `kubectl-reckon` refuses what only `reckon` can do.

/// `usage` is a command, with the flag that needs the full program.
pub fn needed(usage: &str) -> anyhow::Error {
    anyhow::anyhow!(
        "'{usage}' needs the full program, which runs on Linux: use 'reckon {usage}' there. kubectl-reckon only talks to a running cluster"
    )
}
