//! Which kubeconfig files a command reads when it is given none.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use super::ADMIN_FILE;

/// The files in $KUBECONFIG; else the first that exists of those of `reckon up`, of a server in `server_dir`, and of kubectl.
pub fn default_paths(server_dir: &Path) -> Vec<PathBuf> {
    let mut candidates = vec![
        Path::new("reckon-data").join(ADMIN_FILE),
        server_dir.join(ADMIN_FILE),
    ];
    candidates.extend(std::env::home_dir().map(|home| home.join(".kube/config")));
    choose(
        &std::env::var_os("KUBECONFIG").unwrap_or_default(),
        &candidates,
    )
}

fn choose(list: &OsStr, candidates: &[PathBuf]) -> Vec<PathBuf> {
    let listed = std::env::split_paths(list).filter(|path| !path.as_os_str().is_empty());
    let listed: Vec<PathBuf> = listed.collect();
    if !listed.is_empty() {
        return listed;
    }
    // If none exists, reading the first reports that it is missing.
    let found = candidates.iter().find(|path| path.exists());
    Vec::from_iter(found.or(candidates.first()).cloned())
}

/// A warning if the default file leads to another server than kubectl's does.
pub fn note_other_default(paths: &[PathBuf], config: &kube::config::Kubeconfig) -> Option<String> {
    let is_default = std::env::var_os("KUBECONFIG").is_none_or(|list| list.is_empty());
    let of_kubectl = super::read(&[std::env::home_dir()
        .filter(|_| is_default)?
        .join(".kube/config")])
    .ok()?;
    let [own, other] =
        [config, &of_kubectl].map(|config| Some(super::resolve(config, None).ok()?.cluster_url));
    let (own, other) = own.zip(other).filter(|(own, other)| own != other)?;
    Some(format!(
        "Warning: using {} ({own}), while kubectl uses ~/.kube/config ({other}); set KUBECONFIG to choose one.",
        paths.first()?.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_comes_first_and_then_the_first_file_that_exists() {
        let folder = tempfile::tempdir().unwrap();
        let candidates = ["up", "server", "home"].map(|name| folder.path().join(name));
        assert_eq!(choose("".as_ref(), &candidates), candidates[..1]);
        for candidate in candidates.iter().rev() {
            std::fs::write(candidate, "").unwrap();
            assert_eq!(choose(":".as_ref(), &candidates), [candidate.as_path()]);
        }
        assert_eq!(
            choose("a::b".as_ref(), &candidates),
            ["a", "b"].map(PathBuf::from)
        );
    }
}
