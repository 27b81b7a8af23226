//! `--bundle`: a gzipped tar archive of the findings and of what explains them. Every file passes through the redactor.

mod cluster;
mod contents;
mod host;
mod redact;

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;
use tempfile::NamedTempFile;

use super::cluster::Survey;
use super::report::Report;
use crate::installation::{Installation, Part};
use contents::{Content, Contents};
use redact::Redactor;

/// The archive, under a temporary name until it is complete.
pub struct Bundle {
    path: PathBuf,
    file: NamedTempFile,
}

pub struct Sources<'a> {
    pub report: &'a Report,
    pub survey: Option<&'a Survey>,
    pub installation: &'a Installation,
    pub parts: &'a [Part],
    pub logs: &'a [PathBuf],
    pub event_messages: bool,
}

impl Bundle {
    /// Call it before the checks, so that a wrong path fails at once.
    pub fn create(path: &Path) -> Result<Self> {
        let shown = path.display();
        if path.symlink_metadata().is_ok() {
            bail!("{shown} already exists: remove it, or give --bundle another name");
        }
        let directory = path.parent().unwrap_or(Path::new("."));
        let file = NamedTempFile::new_in(directory);
        Ok(Self {
            path: path.to_owned(),
            file: file.with_context(|| format!("failed to create {shown}"))?,
        })
    }

    /// Returns what the archive lacks, and why.
    pub async fn write(self, sources: Sources<'_>) -> Result<Vec<String>> {
        let mut contents = Contents::default();
        contents.json("findings.json", Ok(json!(sources.report)));
        contents.text("findings.txt", Ok(sources.report.text()));
        contents.json("versions.json", Ok(versions(sources.survey)));
        host::collect(&mut contents, sources.installation, sources.parts).await;
        host::logs(&mut contents, sources.logs);
        match sources.survey {
            Some(survey) => cluster::collect(&mut contents, survey, sources.event_messages).await,
            None => contents.lacks("cluster/", "no cluster was checked"),
        }
        let missing = contents.missing.clone();
        let lines = missing.iter().map(|line| format!("{line}\n"));
        contents.text("missing.txt", Ok(lines.collect()));
        let failed = || format!("failed to write {}", self.path.display());
        archive(contents, self.file.as_file()).with_context(failed)?;
        self.file
            .persist_noclobber(&self.path)
            .with_context(failed)?;
        private_files::ignore_file(&self.path);
        Ok(missing)
    }
}

fn versions(survey: Option<&Survey>) -> serde_json::Value {
    let build = types::build::current();
    let servers = survey.into_iter().flat_map(Survey::statuses);
    let servers = servers.map(|it| json!({"name": it.name, "build": it.build, "level": it.level}));
    let read = |path| std::fs::read_to_string(path).ok();
    json!({
        "time": chrono::Utc::now().to_rfc3339(),
        "client": {"version": build.version, "commit": build.commit},
        "kernel": read("/proc/version"),
        "system": read("/etc/os-release"),
        "servers": Vec::from_iter(servers),
    })
}

fn archive(contents: Contents, to: impl Write) -> Result<()> {
    let redactor = Redactor::new(&contents.known)?;
    let mut archive = tar::Builder::new(GzEncoder::new(to, Compression::default()));
    for (name, content) in contents.files {
        let text = match content {
            Content::Text(text) => redactor.text(&text),
            Content::Json(mut value) => {
                redactor.json(&mut value);
                serde_json::to_string_pretty(&value)? + "\n"
            }
        };
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(chrono::Utc::now().timestamp().unsigned_abs());
        archive.append_data(
            &mut header,
            format!("reckon-bundle/{name}"),
            text.as_bytes(),
        )?;
    }
    archive.into_inner()?.finish()?;
    Ok(())
}
