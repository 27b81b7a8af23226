//! `reckon kubeconfig`: a kubeconfig for another user. The key is generated here, and a server signs it.

use std::process::ExitCode;

use anyhow::{Context, Result};
use protocol::{CertificateRequest, NewCertificate};
use rcgen::{CertificateParams, KeyPair};

use super::member::server_message;
use crate::address;
use crate::connection::Connection;
use crate::input::duration;
use crate::kubeconfig;
use crate::kubeconfig::{ALIAS, NamedUser};
use crate::output::{self, Format};

/// The groups that have rights without a binding of their own.
const PRIVILEGED_GROUPS: [&str; 2] = ["system:masters", "system:monitoring"];

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon kubeconfig --user alice --group admins --ttl 90d > alice.kubeconfig
  reckon kubeconfig --user prometheus --group system:monitoring --server https://lb.example:6443

The output contains a private key. To take the access away, run 'reckon certificate revoke user/NAME'.")]
pub struct Args {
    /// The user name, as recorded in the history
    #[arg(long, value_name = "NAME")]
    user: String,
    /// A group that the user belongs to; may be repeated
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// How long the certificate is valid; limited by the expiry of the CA
    #[arg(long, value_name = "DURATION", default_value = "365d", value_parser = duration::seconds)]
    ttl: u64,
    /// The server URLs to write into the kubeconfig, such as a load balancer's [default: the URLs of the cluster's servers]
    #[arg(long, value_name = "URL,…", value_delimiter = ',', value_parser = address::server_url)]
    server: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let client = args.connection.client()?;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .context("failed to generate a private key")?;
    let request = CertificateParams::default()
        .serialize_request(&key)
        .and_then(|request| request.pem())
        .context("failed to create a certificate signing request")?;
    let body = CertificateRequest {
        user: args.user.clone(),
        groups: args.group.clone(),
        ttl_seconds: args.ttl,
        certificate_request: request,
    };
    let issued = client.post("/reckon/v1/certificates", &body).await;
    let issued: NewCertificate = issued.map_err(server_message)?;

    let mut servers: Vec<(String, String)> = Vec::new();
    for (index, url) in args.server.into_iter().enumerate() {
        let name = match index {
            0 => ALIAS.to_owned(),
            _ => format!("{ALIAS}-{}", index + 1),
        };
        servers.push((name, url));
    }
    if servers.is_empty() {
        servers.extend(
            issued
                .servers
                .into_iter()
                .map(|voter| (voter.name, voter.url)),
        );
        // The current context is the virtual IP, or else the caller's server, which is known to be up.
        servers.sort_by_key(|(name, url)| (name != ALIAS, url != client.servers()[0].url()));
    }
    let user = NamedUser {
        name: args.user,
        user: kubeconfig::certificate_user(issued.certificate, key.serialize_pem()),
    };
    let config = kubeconfig::for_user(user, &issued.authority, &servers);
    let format = args.connection.output.unwrap_or(Format::Yaml);
    output::print(Some(format), &config, String::new)?;
    output::eprint_line(&format!(
        "The certificate is valid until {}.",
        issued.expires
    ));
    let mut groups = args.group.iter();
    if !groups.any(|group| PRIVILEGED_GROUPS.contains(&group.as_str())) {
        output::eprint_line(
            "Grant this user rights with a RoleBinding or ClusterRoleBinding, for example by 'kubectl create rolebinding'.",
        );
    }
    Ok(ExitCode::SUCCESS)
}
