//! Reads the host's `resolv.conf`, looking behind systemd-resolved's stub.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::{fs, io};

const DEFAULT_PATH: &str = "/etc/resolv.conf";
/// Lists the name servers that systemd-resolved forwards to.
const RESOLVED_PATH: &str = "/run/systemd/resolve/resolv.conf";
const RESOLVED_STUBS: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(127, 0, 0, 53)),
    IpAddr::V4(Ipv4Addr::new(127, 0, 0, 54)),
];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostResolver {
    pub servers: Vec<IpAddr>,
    pub searches: Vec<String>,
    /// As written: `rotate`, `ndots:2`.
    pub options: Vec<String>,
}

impl HostResolver {
    /// Reads `explicit`, which must exist and is used as it is. By default reads `/etc/resolv.conf`, which may be missing; if that
    /// names only systemd-resolved's stub, which pods cannot reach, returns the name servers behind the stub.
    pub fn read(explicit: Option<&Path>) -> io::Result<Self> {
        match explicit {
            Some(path) => Self::read_file(path),
            None => Self::discover(Path::new(DEFAULT_PATH), Path::new(RESOLVED_PATH)),
        }
    }

    fn discover(default: &Path, resolved: &Path) -> io::Result<Self> {
        let read_or_empty = |path| match Self::read_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            result => result,
        };
        let host = read_or_empty(default)?;
        let is_stub = |server| RESOLVED_STUBS.contains(server);
        if !host.servers.is_empty() && host.servers.iter().all(is_stub) {
            let behind = read_or_empty(resolved)?;
            // Without a list the stub is still of use: the cluster DNS server runs in the host's network.
            if !behind.servers.is_empty() {
                return Ok(behind);
            }
        }
        Ok(host)
    }

    fn read_file(path: &Path) -> io::Result<Self> {
        let bytes = fs::read(path).map_err(|error| {
            let message = format!("failed to read {}: {error}", path.display());
            io::Error::new(error.kind(), message)
        })?;
        Ok(Self::parse(&String::from_utf8_lossy(&bytes)))
    }

    /// Skips what it does not understand, as libc does. That includes `fe80::1%eth0`, whose interface no pod has.
    fn parse(text: &str) -> Self {
        let mut host = Self::default();
        for line in text.lines() {
            let line = line.split(['#', ';']).next().unwrap_or_default();
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") => {
                    let server = words.next().and_then(|word| word.parse::<IpAddr>().ok());
                    host.servers.extend(server);
                }
                Some("search") => {
                    let domains = words.map(|domain| domain.trim_end_matches('.'));
                    let domains = domains.filter(|domain| !domain.is_empty());
                    host.searches = domains.map(str::to_owned).collect();
                }
                Some("options") => host.options.extend(words.map(str::to_owned)),
                _ => {}
            }
        }
        host
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(host: &HostResolver) -> String {
        let servers: Vec<_> = host.servers.iter().map(IpAddr::to_string).collect();
        [&servers, &host.searches, &host.options]
            .map(|list| list.join(" "))
            .join("|")
    }

    #[test]
    fn parses_resolv_conf() {
        #[rustfmt::skip]
        let rows = [
            ("", "||"),
            ("nameserver 192.0.2.1\n\tnameserver 2001:db8::1 # second\r\n", "192.0.2.1 2001:db8::1||"),
            ("# nameserver 192.0.2.1\n; search a\nsortlist 192.0.2.0", "||"),
            ("nameserver\nnameserver x\nnameserver fe80::1%eth0\nnameserver 192.0.2.2", "192.0.2.2||"),
            ("search a b\nsearch c. d ; e", "|c d|"),
            ("search .", "||"),
            ("options edns0 trust-ad\noptions ndots:2", "||edns0 trust-ad ndots:2"),
        ];
        for (text, expected) in rows {
            assert_eq!(summary(&HostResolver::parse(text)), expected, "{text:?}");
        }
    }

    #[test]
    fn looks_behind_the_systemd_resolved_stub() {
        let stub = Some("nameserver 127.0.0.53\noptions edns0\nsearch .");
        let behind = Some("nameserver 192.0.2.9\nsearch lan");
        #[rustfmt::skip]
        let rows = [
            (stub, behind, "192.0.2.9|lan|"),
            (Some("nameserver 127.0.0.54"), behind, "192.0.2.9|lan|"),
            (stub, None, "127.0.0.53||edns0"),
            (stub, Some("# No DNS servers known."), "127.0.0.53||edns0"),
            (Some("nameserver 127.0.0.53\nnameserver 192.0.2.1"), behind, "127.0.0.53 192.0.2.1||"),
            (Some("nameserver 127.0.0.1"), behind, "127.0.0.1||"),
            (None, behind, "||"),
        ];
        for (default, resolved, expected) in rows {
            let dir = tempfile::tempdir().unwrap();
            let paths = [("default", default), ("resolved", resolved)].map(|(name, text)| {
                let path = dir.path().join(name);
                if let Some(text) = text {
                    fs::write(&path, text).unwrap();
                }
                path
            });
            let host = HostResolver::discover(&paths[0], &paths[1]).unwrap();
            assert_eq!(summary(&host), expected, "{default:?} {resolved:?}");
        }
    }

    #[test]
    fn explicit_file_must_exist_and_is_used_as_it_is() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("upstreams.conf");
        let error = HostResolver::read(Some(&path)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
        assert!(error.to_string().contains("upstreams.conf"), "{error}");
        fs::write(&path, b"# \xff\nnameserver 127.0.0.53").unwrap();
        let host = HostResolver::read(Some(&path)).unwrap();
        assert_eq!(summary(&host), "127.0.0.53||");
    }
}
