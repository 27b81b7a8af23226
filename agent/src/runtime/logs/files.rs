//! Keeps the log files where log collectors look for them: `pods/<namespace>_<pod>_<uid>/<container>/<attempt>.log`, with links to
//! them in `containers/`. Several agents may share these directories, so only the files of a known pod are touched.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};

use types::pod::Meta;

use super::{file, pod_dir};
use crate::runtime::observed::Container;

/// A file name has at most 255 bytes, and `.log` takes four.
const MAX_LINK_STEM_BYTES: usize = 251;

/// `/var/log/containers` for `/var/log/pods`. A directory with another name gets no links.
fn links_dir(logs: &Path) -> Option<PathBuf> {
    logs.ends_with("pods")
        .then(|| logs.with_file_name("containers"))
}

/// Creates the directories. Pods that run with their logs in `earlier` go on writing there, and get a link.
pub fn prepare(logs: &Path, earlier: &Path) -> io::Result<()> {
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).mode(0o750);
    builder.create(logs)?;
    if let Some(links) = links_dir(logs) {
        builder.create(links)?;
    }
    for entry in entries(earlier) {
        match symlink(entry.path(), logs.join(entry.file_name())) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Leaves the logs and links of exactly these containers. Other logs move to `kept_dir`.
pub fn sync(logs: &Path, kept_dir: &Path, pod: &Meta, containers: &[Container]) {
    let dir = pod_dir(logs, &pod.namespace, &pod.name, &pod.uid);
    let kept: BTreeSet<PathBuf> = containers
        .iter()
        .map(|one| file(&dir, &one.name, one.attempt))
        .collect();
    for entry in entries(&dir).flat_map(|container| entries(&container.path())) {
        // `3.log.20260101-120000` belongs to `3.log`.
        let name = entry.file_name().to_string_lossy().into_owned();
        if let Some((attempt, _)) = name.split_once(".log")
            && !kept.contains(&entry.path().with_file_name(format!("{attempt}.log")))
        {
            let (from, to) = (
                entry.path(),
                pod_dir(kept_dir, &pod.namespace, &pod.name, &pod.uid),
            );
            super::kept::keep(&from, &to.join(from.trim_prefix(&dir)));
        }
    }
    let Some(links) = links_dir(logs) else {
        return;
    };
    let mut missing = BTreeMap::new();
    for one in containers {
        let stem = format!("{}_{}_{}-{}", pod.name, pod.namespace, one.name, one.id);
        let stem: String = stem.chars().take(MAX_LINK_STEM_BYTES).collect();
        missing.insert(
            links.join(format!("{stem}.log")),
            file(&dir, &one.name, one.attempt),
        );
    }
    let prefix: String = pod.name.chars().take(MAX_LINK_STEM_BYTES).collect();
    let named = |entry: &fs::DirEntry| entry.file_name().to_string_lossy().starts_with(&prefix);
    for link in entries(&links).filter(named).map(|entry| entry.path()) {
        let is_own = fs::read_link(&link).is_ok_and(|target| target.starts_with(&dir));
        if missing.remove(&link).is_none() && is_own {
            warn_of(&link, fs::remove_file(&link));
        }
    }
    for (link, target) in missing {
        warn_of(&link, symlink(target, &link));
    }
}

/// Moves all logs of a pod to `kept_dir`, and removes the links to them.
pub fn remove(logs: &Path, kept_dir: &Path, pod: &Meta) {
    sync(logs, kept_dir, pod, &[]);
    let dir = pod_dir(logs, &pod.namespace, &pod.name, &pod.uid);
    if let Ok(earlier) = fs::read_link(&dir) {
        warn_of(&earlier, fs::remove_dir_all(&earlier));
    }
    warn_of(&dir, fs::remove_dir_all(&dir));
}

pub(crate) fn entries(dir: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten()
}

pub(super) fn warn_of(path: &Path, result: io::Result<()>) {
    if let Err(error) = result
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "failed to update a pod's log files");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pods::plan::tests::observed;
    use types::pod::Pod;

    fn meta(uid: &str) -> Meta {
        Meta {
            namespace: "d".into(),
            name: "p".into(),
            uid: uid.into(),
            ..Meta::default()
        }
    }

    fn containers(prefix: &str, text: &str) -> Vec<Container> {
        let mut containers = observed(&Pod::default(), text).containers;
        for one in &mut containers {
            one.id = format!("{prefix}{}", one.attempt);
        }
        containers
    }

    fn names(dir: &Path) -> Vec<String> {
        let names = entries(dir).map(|entry| entry.file_name().into_string().unwrap());
        BTreeSet::from_iter(names).into_iter().collect()
    }

    #[test]
    fn logs_and_links_go_with_their_containers() {
        let root = tempfile::tempdir().unwrap();
        let (logs, links) = (root.path().join("pods"), root.path().join("containers"));
        prepare(&logs, &root.path().join("none")).unwrap();
        let dir = logs.join("d_p_u/c");
        fs::create_dir_all(&dir).unwrap();
        for name in ["0.log", "0.log.20260101", "1.log", "1.log.20260101"] {
            fs::write(dir.join(name), name).unwrap();
        }
        sync(
            &logs,
            &logs.with_file_name("kept"),
            &meta("same-name"),
            &containers("other", "c/0@s0=run"),
        );
        sync(
            &logs,
            &logs.with_file_name("kept"),
            &meta("u"),
            &containers("id", "c/0@s0=x1 c/1@s0=run"),
        );
        sync(
            &logs,
            &logs.with_file_name("kept"),
            &meta("u"),
            &containers("id", "c/1@s0=run"),
        );
        assert_eq!(names(&dir), ["1.log", "1.log.20260101"]);
        assert_eq!(names(&links), ["p_d_c-id1.log", "p_d_c-other0.log"]);
        assert_eq!(
            fs::read_to_string(links.join("p_d_c-id1.log")).unwrap(),
            "1.log"
        );
        remove(&logs, &logs.with_file_name("kept"), &meta("u"));
        assert_eq!(names(&links), ["p_d_c-other0.log"]);
        assert!(names(&logs).is_empty());
    }

    #[test]
    fn logs_of_an_earlier_release_are_linked_and_removed() {
        let root = tempfile::tempdir().unwrap();
        let (logs, earlier) = (root.path().join("pods"), root.path().join("logs"));
        fs::create_dir_all(earlier.join("d_p_u/c")).unwrap();
        fs::write(earlier.join("d_p_u/c/0.log"), "old").unwrap();
        for dir in [&logs, &logs, &earlier] {
            prepare(dir, &earlier).unwrap();
        }
        assert_eq!(
            fs::read_to_string(logs.join("d_p_u/c/0.log")).unwrap(),
            "old"
        );
        remove(&logs, &logs.with_file_name("kept"), &meta("u"));
        assert!(names(&logs).is_empty() && names(&earlier).is_empty());
    }
}
