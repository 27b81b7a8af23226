//! Which kubeconfig files a command reads when it is given none.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use super::ADMIN_FILE;

/// What kubectl reads: the files in $KUBECONFIG, else ~/.kube/config. Only without both, the first of Reckon's own files that exists.
pub fn default_paths(server_dir: &Path) -> Vec<PathBuf> {
    let of_kubectl = std::env::home_dir().map(|home| home.join(".kube/config"));
    let candidates = Vec::from_iter(of_kubectl.into_iter().chain(own_paths(server_dir)));
    choose(&variable(), &candidates)
}

/// The kubeconfigs of `reckon up` and of a server in `server_dir`, unless $KUBECONFIG names others.
pub fn own_paths(server_dir: &Path) -> Vec<PathBuf> {
    if !listed(&variable()).is_empty() {
        return Vec::new();
    }
    vec![
        Path::new("reckon-data").join(ADMIN_FILE),
        server_dir.join(ADMIN_FILE),
    ]
}

fn variable() -> OsString {
    std::env::var_os("KUBECONFIG").unwrap_or_default()
}

fn listed(list: &OsStr) -> Vec<PathBuf> {
    let paths = std::env::split_paths(list);
    paths.filter(|path| !path.as_os_str().is_empty()).collect()
}

fn choose(list: &OsStr, candidates: &[PathBuf]) -> Vec<PathBuf> {
    let listed = listed(list);
    if !listed.is_empty() {
        return listed;
    }
    // If none exists, reading the first reports that it is missing.
    let found = candidates.iter().find(|path| path.exists());
    Vec::from_iter(found.or(candidates.first()).cloned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_comes_first_and_then_the_first_file_that_exists() {
        let folder = tempfile::tempdir().unwrap();
        let candidates = ["home", "up", "server"].map(|name| folder.path().join(name));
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
