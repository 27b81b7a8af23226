//! Finds containerd and the other programs that containers need.

use std::path::{Path, PathBuf};

use super::ContainerdError;

/// The programs that containers need, all there.
#[derive(Debug, Clone)]
pub struct Installed {
    pub containerd: PathBuf,
    pub ctr: PathBuf,
    pub cni_bin: PathBuf,
    /// Of containerd: the form of its configuration depends on it.
    pub major: u32,
    pub minor: u32,
}

/// Looks for everything before anything is started; the error names the Debian package to install.
pub fn find_installed() -> Result<Installed, ContainerdError> {
    let need = |program: &str, package: &'static str| {
        find(program).ok_or_else(|| ContainerdError::NotInstalled {
            missing: program.to_owned(),
            package,
        })
    };
    let containerd = need("containerd", "containerd")?;
    let ctr = need("ctr", "containerd")?;
    need("runc", "runc")?;
    need("iptables", "iptables")?;
    need("ip", "iproute2")?;
    let cni_bin = crate::network::cni::standard_plugins().ok_or(ContainerdError::NotInstalled {
        missing: "the CNI plugins (bridge, host-local, loopback, portmap)".to_owned(),
        package: "containernetworking-plugins",
    })?;
    if !nix::unistd::geteuid().is_root() {
        return Err(ContainerdError::NotRoot);
    }
    let output = std::process::Command::new(&containerd)
        .arg("--version")
        .output()
        .map_err(|error| ContainerdError::Io {
            path: containerd.clone(),
            error,
        })?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let (major, minor) = version(&text).ok_or(ContainerdError::Version(text))?;
    Ok(Installed {
        containerd,
        ctr,
        cni_bin,
        major,
        minor,
    })
}

/// `containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1` -> (1, 6).
fn version(text: &str) -> Option<(u32, u32)> {
    let word = text
        .split_whitespace()
        .map(|word| word.trim_start_matches('v'))
        .find(|word| word.starts_with(|c: char| c.is_ascii_digit()))?;
    let mut parts = word.split('.');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

/// A program on PATH, or where Debian keeps what only root runs.
fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var("PATH").unwrap_or_default();
    let path = format!("{path}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");

    // An empty entry stands for the working directory, from which root must run nothing.
    let mut found = which::which_in_global(program, Some(path)).ok()?;
    found.find(|it| it != Path::new(program))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_installed_program_is_found() {
        assert!(find("sh").unwrap().ends_with("sh"));
        assert_eq!(find("no-such-program"), None);
    }

    #[test]
    fn versions() {
        for (text, expected) in [
            (
                "containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1+b1",
                Some((1, 6)),
            ),
            (
                "containerd github.com/containerd/containerd/v2 v2.1.4 75cb2b7",
                Some((2, 1)),
            ),
            ("containerd containerd.io 1.7.27 05044ec", Some((1, 7))),
            ("nonsense", None),
        ] {
            assert_eq!(version(text), expected, "{text}");
        }
    }
}
