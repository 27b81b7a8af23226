//! Starts a read-only server on a copy of the source, with the CA and the settings that the import will write. It listens on loopback, and
//! calls nothing.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::SystemTime;

use adoption::import::{Settings, Survey};
use adoption::source::Source;
use anyhow::{Error, Result, ensure};
use client::kubeconfig::{self, ADMIN_FILE};

use super::Args;
use crate::cli::read_only::{self, NAME};
use crate::cli::server::saved_retention;
use crate::pki::{Pki, saved};

impl Args {
    pub(super) async fn rehearse(
        &self,
        source: &Source,
        survey: &mut Survey,
        directory: &Path,
    ) -> Result<()> {
        outbound::proxy::forbid_calls();
        if !self.members.is_empty() {
            self.servers(&survey.settings)?;
        }
        saved::install(&saved::read(&self.pki)?, &directory.join("pki"))?;
        self.write(survey, directory).await?;
        let (socket, pki) = (
            server::listener::bind((Ipv4Addr::LOCALHOST, 0).into())?,
            &Pki::open(directory, None, SystemTime::now().into())?,
        );
        let address = (NAME.to_owned(), format!("https://{}", socket.local_addr()?));
        let mut config = kubeconfig::resolve(
            &pki.admin_kubeconfig(&directory.join(ADMIN_FILE), &[address])?,
            None,
        )?;
        let copy = Source::new(config.clone())?;
        config.auth_info = self.connection.config()?.auth_info;
        let as_user = Source::new(config)?;
        let names = survey
            .settings
            .flags
            .get("tls-san")
            .cloned()
            .unwrap_or_default();
        let server = read_only::Server {
            socket,
            directory,
            pki,
            names,
            flags: flags(&survey.settings, directory)?,
            mirror: None,
        };
        server.run(async |registry| {
let catalog = registry.catalogs().refreshed();
let unserved = survey.snapshot.custom_resources().into_iter().filter(|it| catalog.by_resource(it).is_none());
survey.report.refuse_for("definitions", "Reckon cannot serve these custom resources", unserved);
let lost = server::takeover::losses(&registry).await.map_err(Error::msg)?;
survey.report.refuse_for("deletions", "Reckon's controllers would delete these; let rollouts finish and nodes recover first", lost);
let compared = survey.compare(source, &copy, &as_user).await?;
survey.report.note("compared", &format!("a server started with the new settings; all objects and the rights to {compared} requests were compared with the source's"));
Ok(())
}).await
    }
}

fn flags(settings: &Settings, directory: &Path) -> Result<Vec<String>> {
    let (mut flags, scratch) = (saved_retention::restore(&settings.flags), |name: &str| {
        vec![directory.join(name).display().to_string()]
    });
    for (flag, content) in &settings.files {
        std::fs::write(directory.join(flag), content)?;
        flags.insert(flag.clone(), scratch(flag));
    }
    if let Some(log) = settings.get("audit-log-path") {
        ensure!(
            log == "-" || Path::new(log).parent().is_some_and(Path::is_dir),
            "the directory of --audit-log-path {log} does not exist"
        );
        flags.insert("audit-log-path".to_owned(), scratch("audit.log"));
    }
    let words = flags.iter().flat_map(|(flag, values)| {
        values
            .iter()
            .map(move |it| format!("--{flag}={it}"))
            .chain(values.is_empty().then(|| format!("--{flag}")))
    });
    Ok(words.chain(["--disk-reserve=0".to_owned()]).collect())
}
