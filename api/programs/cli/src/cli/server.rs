//! `reckon server`: runs one server of a cluster. `reckon up` starts its servers with the same flags.

mod console;
mod first_tokens;
pub(super) mod given;
mod identity;
mod pod_access;
mod renewal;
mod saved_flags;
pub(super) mod saved_retention;
mod setup;
mod tunables;

use client::connection::DATA_DIR;
use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use archive::secret_keys::SecretKeys;
use clap::{ArgGroup, Args as _, FromArgMatches};
use recovery::offline::{OfflineError, RecoveryOptions};

use super::join::TokenArgs;
use super::{REVISION_GAP, data_directory, offline, operator, parent};
use crate::installation::Role;
use crate::{address, secret_keys};
use client::exit_code::REMOVED;
use client::output::{Format, eprint_line};

pub use tunables::TunableArgs;

/// All is written by then, and what a thread still waits for may never come, as of a network share whose server is gone.
const THREADS_END: Duration = Duration::from_secs(10);
/// The flags that a token cannot be combined with.
const NO_TOKEN: [&str; 7] = [
    "ca",
    "cert",
    "key",
    "init",
    "initial_cluster",
    "inspect",
    "recover_from_disk",
];

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  # The first server. Its data directory gets admin.kubeconfig, server-token and agent-token
  reckon server --init

  # The same, with one address for kubectl and joins, which moves with the leader
  reckon server --init --virtual-ip 10.0.0.10

  # Each additional server
  reckon server --join https://10.0.0.1:6443 --token TOKEN

  # With your own certificates. Every server needs the same secrets.key beside ca.crt
  reckon secrets new-key secrets.key
  reckon server --name server-1 --ca ca.crt --cert server-1.crt --key server-1.key \\
      --initial-cluster server-1=10.0.0.1:6443,server-2=10.0.0.2:6443,server-3=10.0.0.3:6443

  # After permanently losing a majority: inspect each disk, and recover from the most recent one
  reckon server --inspect --data-dir /var/lib/reckon
  reckon server --recover-from-disk --data-dir /var/lib/reckon

The flags of authentication, authorization, admission, audit, service accounts, the virtual IP and its names, the archive and the \
controllers are the cluster's: a server inherits them from 'kubectl get clustersettings cluster', and a flag overrides that on its own server.

To restart a server, run the same command again. A certificate that you supply needs a CN and a DNS SAN equal to --name, a SAN for the \
advertised host, O=system:reckon:servers, and the usages serverAuth and clientAuth.

On SIGTERM the server transfers leadership and stops. A server that was removed from the cluster exits with status 3 and should not be \
restarted (systemd: RestartPreventExitStatus=3).")]
#[command(group = ArgGroup::new("mode").required(true).args(["init", "join", "initial_cluster", "inspect", "recover_from_disk", "set_address"]))]
#[command(group = ArgGroup::new("any_token").args(["token", "token_file"]).requires("join"))]
#[command(mut_arg("token", |token| token.conflicts_with_all(NO_TOKEN)))]
#[command(mut_arg("token_file", |token| token.conflicts_with_all(NO_TOKEN)))]
#[command(arg = given::argument(&settings::table::VIRTUAL_IP))]
pub struct Args {
    #[command(flatten)]
    given: given::Given,
    /// Read flags from this TOML file, whose keys are the long flag names. Command-line flags take precedence
    #[arg(id = "config", long = "config", value_name = "FILE")]
    _config: Option<PathBuf>,
    /// Create a new cluster with this server as its first member, and generate a CA, a recovery key, an admin kubeconfig and join tokens
    #[arg(long, conflicts_with_all = ["join", "initial_cluster", "ca", "cert", "key", "ca_key", "inspect", "recover_from_disk"])]
    init: bool,
    /// Join a running cluster through one of these servers. After the first start they are contacted only to renew the certificate
    #[arg(
        long,
        value_name = "https://HOST:PORT,…",
        value_delimiter = ',',
        value_parser = address::server_url,
        conflicts_with = "initial_cluster"
    )]
    join: Vec<String>,
    #[command(flatten)]
    logging: crate::logging::LogArgs,
    #[command(flatten)]
    token: TokenArgs,
    /// The member name of this server [default: the name it joined with, or the host name up to the first dot]
    #[arg(long)]
    name: Option<String>,
    /// The directory for the Raft log and the database
    #[arg(long, value_name = "DIR", default_value = DATA_DIR)]
    data_dir: PathBuf,
    /// The address to listen on for API clients, agents and other servers [default: 0.0.0.0:6443, or [::]:6443 if it advertises an IPv6
    /// address]
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: Option<SocketAddr>,
    /// The address at which other machines reach this server [default: its registered member address, or --listen, or this machine's
    /// address]
    #[arg(long, value_name = "HOST[:PORT]")]
    advertise: Option<String>,
    /// The network interface for the virtual IP [default: the one whose subnet contains it]
    #[arg(long, value_name = "NAME")]
    virtual_ip_interface: Option<String>,
    /// Apply the manifests in this directory at the start and whenever they change. Removing a file deletes nothing [default: manifests/
    /// in the data directory]
    #[arg(long, value_name = "DIR")]
    manifests_dir: Option<PathBuf>,
    /// For a server that listens on loopback: an IP address of this machine at which local pods, but no other machines, can reach it
    #[arg(long, value_name = "ADDRESS")]
    pod_facing_ip: Option<IpAddr>,
    /// With your own certificates: all members of a new cluster, including this one. Used only when the data directory is empty
    #[arg(long, value_name = "NAME=HOST:PORT,…", value_delimiter = ',', value_parser = member, requires = "name")]
    initial_cluster: Vec<(String, String)>,
    /// The cluster's CA certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "cert")]
    ca: Option<PathBuf>,
    /// This server's certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<PathBuf>,
    /// The private key for --cert (PEM)
    #[arg(long, value_name = "FILE", requires = "ca")]
    key: Option<PathBuf>,
    /// The CA's private key (PEM), with which this server signs the certificates of joining servers
    #[arg(long, value_name = "FILE")]
    ca_key: Option<PathBuf>,
    /// Print the last term, index and revision in the data directory. The server must be stopped
    #[arg(long, conflicts_with_all = ["recover_from_disk", "join", "initial_cluster"])]
    inspect: bool,
    /// After permanently losing a majority: make this server the only member of a new cluster that continues from its data directory, and
    /// print its revision. Writes that only the lost servers had are lost. The server must be stopped
    #[arg(long, conflicts_with_all = ["join", "initial_cluster"])]
    recover_from_disk: bool,
    /// With --recover-from-disk: recover the objects as of this revision or RFC 3339 time
    #[arg(long, value_name = "REVISION|TIME", requires = "recover_from_disk")]
    at: Option<String>,
    /// With --at: drop a later entry that cannot be applied and all that follow it, although revocations among them are undone
    #[arg(long, requires = "at")]
    accept_unreadable: bool,
    /// Change the addresses of these members, and exit. Run it on each server that has moved, while that is stopped, and list all that have
    #[arg(long, value_name = "NAME=HOST:PORT,…", value_delimiter = ',', value_parser = member)]
    set_address: Vec<(String, String)>,
    /// Start although another cluster answers at the virtual IP, or was recovered from this one
    #[arg(long)]
    ignore_other_cluster: bool,
    /// Serve the API without the scheduler and the controllers, to mend an object that breaks them
    #[arg(long)]
    no_controllers: bool,
    /// With --recover-from-disk: the number of revisions to skip, because the lost servers may have issued more than this disk has
    #[arg(long, value_name = "REVISIONS", default_value_t = REVISION_GAP, requires = "recover_from_disk")]
    revision_gap: u64,
    /// With --recover-from-disk: recover even if this server is fenced because its state diverged from the majority
    #[arg(long, requires = "recover_from_disk")]
    even_if_fenced: bool,
    /// With --recover-from-disk: if the key of the Secrets is lost, delete them for good and recover everything else
    #[arg(long, requires = "recover_from_disk")]
    without_secrets: bool,
    /// With --inspect, --recover-from-disk or --set-address: print machine-readable output in this format
    #[arg(short, long, value_name = "FORMAT", value_enum)]
    output: Option<Format>,
    #[command(flatten)]
    tunables: TunableArgs,
    /// Exit when the parent process with this PID exits
    #[arg(long, value_name = "PID", hide = true)]
    follow_parent: Option<i32>,
}

impl Args {
    fn port(&self) -> u16 {
        self.listen
            .map_or(address::DEFAULT_PORT, |listen| listen.port())
    }

    /// The address to listen on, for a server that advertises this `host:port`.
    fn listener(&self, advertised: &str) -> SocketAddr {
        self.listen
            .unwrap_or_else(|| address::default_listener(advertised))
    }
}

pub fn run(args: Args) -> Result<ExitCode> {
    if args.inspect {
        return offline::inspect(&args.data_dir, args.output);
    }
    if !args.set_address.is_empty() {
        return offline::set_addresses(&args.data_dir, &args.set_address, args.output);
    }
    if args.recover_from_disk {
        let asked = RecoveryOptions {
            gap: args.revision_gap,
            at: args
                .at
                .as_deref()
                .map(|at| archive::Moment::parse(Some(at)))
                .transpose()?,
            even_if_fenced: args.even_if_fenced,
            accepts_unreadable: args.accept_unreadable,
            user: operator(),
            secrets: super::block_on(secret_keys_on_disk(&args))?,
        };
        return offline::recover(&args.data_dir, &asked, args.output);
    }
    if args.follow_parent.is_some_and(|pid| !parent::follow(pid)) {
        bail!("the parent process (--follow-parent) has exited");
    }
    // A fifth less memory, and a start need not clear what it will not use. Writes, with 1, 64 and 256 clients, are as fast. Where the
    // kernel has no such pages there is nothing to refuse.
    let _ = nix::sys::prctl::set_thp_disable(true);
    args.logging.start();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_stack_size(server::STACK_BYTES)
        .enable_all()
        .build()
        .context("failed to start the async runtime")?;
    let ended = runtime.block_on(tasks::supervise(async {
        let mut stop = Box::pin(client::signal::shutdown_signal()?);
        identity::check_default_ranges(&args).await?;
        let (init, renewal) = (args.init, renewal::Renewal::of(&args));
        let config = tokio::select! {
            config = setup::config(args) => config?,
            () = &mut stop => return Ok(ExitCode::SUCCESS),
        };
        identity::require_secrets_key(&config)?;
        data_directory::prepare(&config.data_dir, Role::Server)?;
        let settings = config.settings.before_start()?;
        if init {
            first_tokens::start(&config, &settings)?;
        }
        pod_access::start(&config, &settings).await;
        tokio::spawn(tasks::finite(
            "certificate-renewal",
            renewal.run(config.clone()),
        ));
        // Not here, on the thread that waits for it: whatever it follows would wake this one and then one of the runtime's.
        match tokio::spawn(server::run(config, stop)).await? {
            Err(error) if error.is_removal() => {
                crate::logging::print_fatal(&error);
                Ok(ExitCode::from(REMOVED))
            }
            ended => Ok(ended.map(|()| ExitCode::SUCCESS)?),
        }
    }));
    runtime.shutdown_timeout(THREADS_END);
    ended?
}

/// Opens the keyring of a stopped server.
async fn secret_keys_on_disk(args: &Args) -> Result<SecretKeys> {
    let keyring = match recovery::offline::keyring(&args.data_dir) {
        Err(OfflineError::Disk(_)) if args.without_secrets => None,
        read => {
            read.with_context(|| format!("failed to recover from {}", args.data_dir.display()))?
        }
    };
    let mut directories = secret_keys::pki_of(&args.data_dir);
    directories.extend(
        args.ca
            .as_deref()
            .and_then(Path::parent)
            .map(Path::to_owned),
    );
    let flags = &args.tunables.encryption;
    let unlocking = flags.unlock(keyring.as_slice(), &directories, args.without_secrets);
    let keys = unlocking.await?.keys;
    if keys.keyring.is_none() && args.without_secrets {
        eprint_line("warning: without their key, all encrypted Secrets are deleted");
    }
    Ok(keys)
}

/// The configuration that these flags of `reckon server` stand for.
pub async fn config_of(flags: Vec<OsString>) -> Result<server::Config> {
    let command = Args::augment_args(clap::Command::new("server").no_binary_name(true));
    let args = Args::from_arg_matches(&command.try_get_matches_from(flags)?)?;
    setup::config(args).await
}

pub(super) fn member(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, address))
            if !name.is_empty()
                && address
                    .rsplit_once(':')
                    .is_some_and(|(_, port)| port.parse::<u16>().is_ok()) =>
        {
            Ok((name.to_string(), address.to_string()))
        }
        _ => Err(format!("'{text}' is not NAME=HOST:PORT")),
    }
}

#[cfg(test)]
mod tests;
