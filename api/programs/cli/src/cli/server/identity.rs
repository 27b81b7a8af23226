//! A server's name, address and id when it is started with `--init` or `--join`: remembered, newly founded, or granted by the cluster.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result, bail};
use apiserver::secrets::KeyFile;
use client::output::shell_quote;
use security::authority;
use security::authority::check::Usage;
use settings::Settings;
use settings::table::{CLUSTER_CIDR, ELECTION_TIMEOUT, SERVICE_CIDR};

use super::{Args, first_tokens};
use crate::address;
use crate::cli::certificate;
use crate::cli::join::{self, Files, JoinCredential, JoinRequest, Kind, Membership};
use crate::pki::Pki;

/// The id of the server that founds a cluster.
pub const FIRST_ID: u64 = 1;
/// Raft writes this file into a data directory at its first start.
const RAFT_IDENTITY: &str = "node";
/// `reckon recover` writes this one.
const RESTORE_MARKER: &str = "restored";

/// The first server keeps `--init` in its command, so an empty or unmounted disk would create a second cluster.
pub async fn check_virtual_ip_is_free(args: &Args, settings: &Settings) -> Result<()> {
    let is_new = !args.data_dir.join(RAFT_IDENTITY).exists() && !args.ignore_other_cluster;
    if let Some(ip) = settings.virtual_ip().filter(|_| is_new)
        && server::is_in_use(
            (ip, args.port()).into(),
            settings.duration(&ELECTION_TIMEOUT),
        )
        .await
    {
        bail!(
            "a cluster already answers at the virtual IP {ip}, and --init would start another in {}. If that disk is not mounted, mount it. If it was \
 replaced, run 'reckon member remove' and use --join. Otherwise stop that cluster, or use --ignore-other-cluster",
            args.data_dir.display()
        );
    }
    Ok(())
}

/// Whether a server that does not join creates an empty cluster here.
pub fn has_no_cluster(data_dir: &Path) -> bool {
    !data_dir.join(RAFT_IDENTITY).exists() && !data_dir.join(RESTORE_MARKER).exists()
}

/// The Service range cannot be changed later, so this is checked before anything is written.
pub async fn check_default_ranges(args: &Args) -> Result<()> {
    if !args.join.is_empty() || !has_no_cluster(&args.data_dir) {
        return Ok(());
    }

    let pods = args.given.flags.last(&CLUSTER_CIDR);
    let services = args.given.flags.last(&SERVICE_CIDR);
    match address::ranges::routed_default(pods, services).await? {
        Some(conflict) => bail!("{conflict}: {}", conflict.remedy()),
        None => Ok(()),
    }
}

/// A cluster that starts without a key stores its Secrets in clear, and no later key reaches those versions. `--init` has made one.
pub fn require_secrets_key(config: &server::Config) -> Result<()> {
    let is_new = config.joined.is_none() && has_no_cluster(&config.data_dir);
    if !is_new || config.encryption.has_key() {
        return Ok(());
    }

    let file = config.ca.with_file_name(KeyFile::NAME);
    bail!(
        "a new cluster needs a key for its Secrets. Run 'reckon secrets new-key {}' once, and put that file beside the CA's certificate \
         on every server; or give --secrets-key-file or --kms-endpoint",
        shell_quote(&file.to_string_lossy())
    )
}

/// For `--init`. Creates the authority unless `pki/` has one.
pub fn bootstrap(args: &Args) -> Result<Membership> {
    let (directory, shown) = (&args.data_dir, args.data_dir.display());
    let known = join::known(directory)?;
    if directory.join(RAFT_IDENTITY).exists() {
        return known.filter(|membership| membership.has_authority_key).with_context(|| {
            format!("the server in {shown} was not created with --init: start it with its original flags, or use another --data-dir")
        });
    }
    let marker = first_tokens::marker(directory);
    let is_restored = directory.join(RESTORE_MARKER).exists();
    if is_restored {
        // A restored cluster has no tokens. Usually the marker is not there either.
        let _ = std::fs::remove_file(&marker);
    } else if marker.exists() || known.is_some_and(|membership| membership.id != FIRST_ID) {
        bail!(
            "{shown} has a cluster's certificates but not its log. If other servers remain, run 'reckon member remove' there, empty \
             this directory and use --join. To create a new cluster, delete everything in it except pki/ca.crt and pki/ca.key"
        );
    }
    let (name, address) = (name(args)?, advertised(args)?);
    let pki = Pki::open(directory, None, SystemTime::now().into())?;
    if !is_restored {
        pki.check_authority()?;
    }
    if !args.tunables.encryption.is_given()
        && let Some(advice) = crate::secret_keys::create(&directory.join("pki"))?
    {
        tracing::warn!("{advice}");
    }
    // A restored cluster keeps its ancestor's key.
    if !is_restored && let Some(advice) = crate::recovery_key::create_first(&directory.join("pki"))?
    {
        tracing::warn!("{advice}");
    }
    let membership = Membership {
        id: FIRST_ID,
        name,
        address,
        cluster: authority::digest(pki.authority_pem()),
        has_authority_key: true,
        flags: None,
    };
    join::remember(directory, &membership)?;
    Ok(membership)
}

/// For `--join`. `given`: the certificates on the command line.
pub async fn join(args: &Args, given: Option<&Files>) -> Result<Membership> {
    if let Some(membership) = join::known(&args.data_dir)? {
        if given.is_none() && !membership.has_authority_key {
            join::renew(&args.data_dir, &args.join).await;
        }
        return Ok(membership);
    }
    let join_cluster = async |credential: JoinCredential<'_>| {
        let join_request = JoinRequest {
            data_dir: &args.data_dir,
            servers: &args.join,
            credential,
            stores_secrets_key: !args.tunables.encryption.is_given(),
        };
        join::join_cluster(&join_request)
            .await
            .context("failed to join the cluster")
    };
    if let Some(files) = given {
        // The cluster identifies the server by its certificate's name, and has yet to tell its address.
        let name = &certificate::common_name(files).unwrap_or_default();
        certificate::report_mismatches(files, Usage::Server { name, host: name });
        return join_cluster(JoinCredential::Certificate(files)).await;
    }
    let token = args.token.read()?.context(
        "--join needs --token ('reckon token create server' prints one), or --ca, --cert and --key",
    )?;
    match token.kind {
        Kind::Invitation => join_cluster(JoinCredential::Token(&token)).await,
        Kind::Agent => {
            bail!("this token is for agents: a server needs one from 'reckon token create server'")
        }
        Kind::Server => {
            if args.data_dir.join(RAFT_IDENTITY).exists() {
                let shown = args.data_dir.display();
                bail!(
                    "{shown} already contains a server's log: a server must join with an empty data directory"
                );
            }
            let (token, name, address) = (&token, &*name(args)?, &*advertised(args)?);
            // A server that cannot start must not become a member.
            let listen = args.listener(address);
            TcpListener::bind(listen).with_context(|| format!("failed to listen on {listen}"))?;
            join_cluster(JoinCredential::ServerToken {
                token,
                name,
                address,
            })
            .await
        }
    }
}

fn name(args: &Args) -> Result<String> {
    let name = match &args.name {
        Some(name) => name.clone(),
        None => address::hostname()?.split('.').take(1).collect(),
    };
    authority::check::server_name(&name)
        .map_err(|why| anyhow::anyhow!("{why}: use another --name"))?;
    Ok(name)
}

/// `host:port` for a new member.
fn advertised(args: &Args) -> Result<String> {
    let port = args.port();
    if let Some(text) = &args.advertise {
        return address::with_port(text, port).context("invalid --advertise");
    }
    let host = if let Some(listen) = args.listen.filter(|listen| !listen.ip().is_unspecified()) {
        Ok(listen.ip())
    } else {
        let routes = args.join.iter().map(|server| address::towards(server));
        routes.reduce(Result::or).unwrap_or_else(address::primary)
    };
    let host = host.context("failed to determine this server's address; set --advertise")?;
    Ok(SocketAddr::new(host, port).to_string())
}
