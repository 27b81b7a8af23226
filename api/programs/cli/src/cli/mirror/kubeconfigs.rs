//! The kubeconfigs in a mirror's directory: the administrator's, and the one for the source's audit webhook.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Error, Result};
use apiserver::registry::Registry;
use apiserver::request::limits::SOURCE_AUDIT_PATH;
use client::kubeconfig::{self, ADMIN_FILE, NamedUser};
use client::output::{eprint_line, yaml};
use replica::keys::REVOCATIONS;
use security::authority::issued::Issued;
use security::revocation::RevocationList;

use super::Args;
use crate::cli::read_only::NAME;
use crate::pki::Pki;
use crate::{address, files};

const WEBHOOK_FILE: &str = "audit-webhook.kubeconfig";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A revoked certificate is replaced, with its key.
pub fn write(
    args: &Args,
    registry: &Registry,
    directory: &Path,
    address: SocketAddr,
) -> Result<()> {
    if directory.join(WEBHOOK_FILE).exists() && !directory.join("pki/audit-webhook.crt").exists() {
        eprint_line(&format!(
            "warning: the earlier {WEBHOOK_FILE} had the administrator's certificate. If you gave it out, replace the copies, and run 'reckon certificate revoke user/admin --force'"
        ));
    }
    let (pki, revoked) = (
        Pki::open(directory, None, SystemTime::now().into())?,
        RevocationList::of(&registry.view()),
    );
    for pair in [pki.administrator()?, pki.audit_sender()?] {
        if Issued::from_pem(pair.certificate_pem.as_bytes())
            .is_some_and(|it| revoked.find(&it).is_some())
        {
            fs::remove_file(pair.key)?;
        }
    }
    let public = args
        .tls_san
        .first()
        .and_then(|host| address::with_port(host, address.port()).ok())
        .unwrap_or(address.to_string());
    let pair = pki.audit_sender()?;
    let sender = NamedUser {
        name: "audit-webhook".to_owned(),
        user: kubeconfig::certificate_user(&pair.certificate_pem, &pair.key_pem),
    };
    let mut webhook = kubeconfig::for_user(
        sender,
        pki.authority_pem(),
        &[(
            NAME.to_owned(),
            format!("https://{public}{SOURCE_AUDIT_PATH}"),
        )],
    );
    // Under its public name, the mirror may show a certificate of another CA.
    webhook
        .clusters
        .iter_mut()
        .flat_map(|it| &mut it.cluster)
        .for_each(|it| it.tls_server_name = Some(NAME.to_owned()));
    let admin = pki.admin_kubeconfig(
        &directory.join(ADMIN_FILE),
        &[(NAME.to_owned(), format!("https://{address}"))],
    )?;
    for (file, mut config) in [(ADMIN_FILE, admin), (WEBHOOK_FILE, webhook)] {
        // So that a prompt tells the mirror from its source.
        config.current_context = Some(NAME.to_owned());
        files::replace(
            &directory.join(file),
            yaml(&config)?.as_bytes(),
            0o600,
            |_| Ok(()),
        )?;
    }
    Ok(())
}

/// Calls `write` a moment after each revocation, which covers the certificates that were issued until then.
pub async fn after_revocations(registry: &Registry, write: impl Fn() -> Result<()>) -> Error {
    let mut handled = 0;
    loop {
        let revision = registry.view().last_change(REVOCATIONS);
        tokio::time::sleep(POLL_INTERVAL).await;
        if std::mem::replace(&mut handled, revision) != revision
            && let Err(error) = write()
        {
            return error;
        }
    }
}
