//! The commands that `reckon` and `kubectl-reckon` share, and the parts of the command line that both have.

pub mod completion;
pub mod global_flags;
pub mod help;

use std::process::ExitCode;

use anyhow::{Context, Result};

use crate::commands::backup_flags::WithBackup;
use crate::commands::{
    access, apply, blame, checkpoint, clock, console, diff, effects, export, get, history, hold,
    images, kubeconfig, logs, mcp, member, plan, replay, restore, retention, revocation, secrets,
    shred, status, token, token_key, undo, upgrade, usage, verify, version, why,
};
use crate::full_program;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Show the role, term, revision and digest of each server
    Status(status::Args),
    /// Show the progress of an upgrade, and finish it
    Upgrade(upgrade::Args),
    /// Open the web console in a browser, with the kubeconfig's identity
    Console(console::Args),
    /// List, add, promote and remove servers, and transfer leadership
    Member(member::Args),
    /// Create, list and delete join tokens for servers and agents
    Token(token::Args),
    /// List, rotate and retire the keys that sign service account tokens
    TokenKey(token_key::Args),
    /// Print a kubeconfig with a new client certificate for a user
    Kubeconfig(kubeconfig::Args),
    /// Revoke certificates, and list the revocations
    Certificate(revocation::Args),
    /// Apply a set of manifests as one event, or not at all
    Apply(apply::Args),
    /// List who changed an object, a kind, a namespace or the cluster, and when
    History(WithBackup<history::Args>),
    /// Write history as JSON Lines, a Kubernetes audit log or Parquet, or all objects to etcd
    Export(Box<export::Flags>),
    /// List objects as they were at a past moment
    Get(get::Args),
    /// Print a container's log, also of a deleted pod or an earlier restart
    Logs(logs::Args),
    /// Show a user's rights, or who held a role or a right
    Access(access::Args),
    /// List the images that ran in a period
    Images(images::Args),
    /// Show what applying, deleting, draining or losing nodes would do
    Plan(plan::Args),
    /// Diagnose an object, a namespace or the cluster, and name the change behind a fault
    Why(why::Args),
    /// Show all that a change caused, as a tree
    Effects(effects::Args),
    /// Repeat the controllers' recorded decisions, and compare them with the record
    Replay(replay::Args),
    /// Show how an object, a namespace or the cluster differs between two moments
    Diff(WithBackup<diff::Args>),
    /// Show who set each field of an object, and when
    Blame(blame::Args),
    /// Serve the commands that only read to an AI agent, by the Model Context Protocol
    Mcp(mcp::Args),
    /// Invert one change, one user's changes or a Helm operation, and keep all others
    Undo(undo::Args),
    /// Return objects or the cluster to a past state
    Restore(restore::Args),
    /// Show how Secrets are encrypted, enable that, and rotate the key
    Secrets(secrets::Args),
    /// Make the past versions of a Secret unreadable for good
    Shred(shred::Args),
    /// Show and change how much history the cluster keeps
    Retention(retention::Args),
    /// Show the size of history by resource, namespace and writer
    Usage(usage::Args),
    /// Create, list and release holds, which protect history from pruning
    Hold(hold::Args),
    /// Correct the cluster's time after its servers ran with wrong clocks
    Clock(clock::Args),
    /// Print the revision and digest of the history, signed by a server
    Checkpoint(checkpoint::Args),
    /// Verify the digests of the whole history on every server, or a checkpoint
    Verify(verify::Args),
    /// Print a shell completion script
    Completion(completion::Args),
    /// Print the version and commit of this program and of the server
    Version(version::Args),
}

impl Command {
    /// Refuses the forms that need the full program, which runs those itself. `program` is described by a completion script.
    pub fn run(self, program: fn() -> clap::Command) -> Result<ExitCode> {
        if let Some(usage) = self.full_program_usage() {
            return Err(full_program::needed(usage));
        }
        match self {
            Self::Status(args) => block_on(status::run(args)),
            Self::Upgrade(args) => block_on(upgrade::run(args)),
            Self::Console(args) => block_on(console::run(args)),
            Self::Member(args) => block_on(member::run(args)),
            Self::Token(args) => block_on(token::run(args)),
            Self::TokenKey(args) => block_on(token_key::run(args)),
            Self::Kubeconfig(args) => block_on(kubeconfig::run(args)),
            Self::Certificate(args) => block_on(revocation::run(args)),
            Self::Apply(args) => block_on(apply::run(args)),
            Self::History(args) => block_on(history::run(args.command)),
            Self::Export(args) => block_on(export::run(args.history.command)),
            Self::Get(args) => block_on(get::run(args)),
            Self::Logs(args) => block_on(logs::run(args)),
            Self::Access(args) => block_on(access::run(args)),
            Self::Images(args) => block_on(images::run(args)),
            Self::Plan(args) => block_on(plan::run(args)),
            Self::Why(args) => block_on(why::run(args)),
            Self::Effects(args) => block_on(effects::run(args)),
            Self::Replay(args) => block_on(replay::run(args)),
            Self::Diff(args) => block_on(diff::run(args.command)),
            Self::Mcp(args) => block_on(mcp::run(args)),
            Self::Blame(args) => block_on(blame::run(args)),
            Self::Undo(args) => block_on(undo::run(args)),
            Self::Restore(args) => block_on(restore::run(args)),
            Self::Secrets(args) => block_on(secrets::run(args)),
            Self::Shred(args) => block_on(shred::run(args)),
            Self::Retention(args) => block_on(retention::run(args)),
            Self::Usage(args) => block_on(usage::run(args)),
            Self::Hold(args) => block_on(hold::run(args)),
            Self::Clock(args) => block_on(clock::run(args)),
            Self::Checkpoint(args) => block_on(checkpoint::run(args)),
            Self::Verify(args) => block_on(verify::run(args)),
            Self::Completion(args) => completion::run(args, program()),
            Self::Version(args) => block_on(version::run(args)),
        }
    }

    fn full_program_usage(&self) -> Option<&'static str> {
        Some(match self {
            Self::History(args) if args.source.backup.is_some() => "history --backup",
            Self::Diff(args) if args.source.backup.is_some() => "diff --backup",
            Self::Export(args) if args.history.source.backup.is_some() => "export --backup",
            Self::Export(args) if args.to_etcd.is_some() => "export --to-etcd",
            Self::Replay(args) if args.backup.is_some() => "replay --backup",
            Self::Restore(args) if args.backup.from.is_some() => "restore --backup",
            Self::Verify(args) if args.checkpoint.from.is_some() => "verify --backup",
            _ => return None,
        })
    }
}

/// Clients need one thread.
pub fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("failed to start the async runtime")?
        .block_on(future)
}
