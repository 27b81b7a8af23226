//! The node's WireGuard key, and the peers of its device.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use std::{fmt, fs, io};

use aws_lc_rs::agreement::{PrivateKey, X25519};
use base64::prelude::{BASE64_STANDARD, Engine};
use nl_wireguard::{
    WireguardIpAddress, WireguardParsed, WireguardParsedPeerFlags, WireguardPeerParsed,
};
use tokio_util::task::AbortOnDropHandle;

use super::netlink::TUNNEL_PORT;
use super::plan::Peer;

const KEY_BYTES: usize = 32;
/// Keeps a NAT's mapping open.
const KEEPALIVE_S: u16 = 25;
/// WireGuard uses a session for no longer after its handshake.
const SESSION: Duration = Duration::from_secs(180);

/// Both keys are in base64.
#[derive(Clone)]
pub struct KeyPair {
    private: String,
    pub public: String,
}

impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.public)
    }
}

impl KeyPair {
    /// Reads the private key, or generates it if there is no such file.
    pub fn open(path: &Path) -> io::Result<Self> {
        if !path.try_exists()? {
            let mut key = [0; KEY_BYTES];
            aws_lc_rs::rand::fill(&mut key).map_err(io::Error::other)?;
            atomic_file::write(path, BASE64_STANDARD.encode(key).as_bytes(), 0o600)?;
        }
        let private = String::from_utf8_lossy(&fs::read(path)?).trim().to_owned();
        let public = decode(&private).and_then(|key| {
            PrivateKey::from_private_key(&X25519, &key)
                .ok()?
                .compute_public_key()
                .ok()
        });
        let public = public.ok_or_else(|| {
            io::Error::other(format!(
                "{} is not a WireGuard key; delete it to get a new one",
                path.display()
            ))
        })?;
        Ok(Self {
            private,
            public: BASE64_STANDARD.encode(public),
        })
    }
}

pub(super) fn decode(key: &str) -> Option<[u8; KEY_BYTES]> {
    BASE64_STANDARD.decode(key).ok()?.try_into().ok()
}

/// Gives the device exactly these peers. Those that it has keep their sessions.
pub(super) async fn configure(
    device: &str,
    key: &KeyPair,
    peers: &BTreeMap<String, Peer>,
) -> io::Result<()> {
    let (connection, mut handle, _) = nl_wireguard::new_connection()?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(tasks::finite("wireguard", connection)));
    // The rest of the error has the request, which carries the private key.
    let failed = |error: nl_wireguard::WireguardError| {
        io::Error::other(format!("failed to configure WireGuard: {}", error.msg))
    };
    let held = handle.get_by_name(device).await.map_err(failed)?.peers;
    let mut config = WireguardParsed::default();
    config.iface_name = Some(device.to_owned());
    config.private_key = Some(key.private.clone());
    config.listen_port = Some(TUNNEL_PORT);
    config.peers = Some(changes(
        held.unwrap_or_default(),
        peers,
        UNIX_EPOCH.elapsed().unwrap_or_default(),
    ));
    handle.set(config).await.map_err(failed)
}

/// Removals come first. `now` counts from the Unix epoch.
fn changes(
    held: Vec<WireguardPeerParsed>,
    wanted: &BTreeMap<String, Peer>,
    now: Duration,
) -> Vec<WireguardPeerParsed> {
    let held = BTreeMap::from_iter(
        held.into_iter()
            .filter_map(|peer| Some((peer.public_key.clone()?, peer))),
    );
    let removed = held.keys().filter(|key| !wanted.contains_key(*key));
    let mut changes = Vec::from_iter(removed.map(|key| WireguardPeerParsed::remove(key)));
    for (key, peer) in wanted {
        let (held, mut change) = (held.get(key), WireguardPeerParsed::default());
        change.public_key = Some(key.clone());
        change.persistent_keepalive = Some(KEEPALIVE_S);
        // A live session may come from another address or port, behind a NAT.
        if held
            .and_then(|it| it.last_handshake)
            .is_none_or(|at| at.abs_diff(now) > SESSION)
        {
            change.endpoint = Some(SocketAddr::new(peer.host, TUNNEL_PORT));
        }
        let allowed = peer.cidrs.iter().map(|cidr| WireguardIpAddress {
            ip_addr: cidr.network(),
            prefix_length: cidr.prefix_len(),
            flags: None,
        });
        let allowed = Vec::from_iter(allowed);
        // Packets are lost while the list is replaced.
        if held.and_then(|it| it.allowed_ips.as_ref()) != Some(&allowed) {
            change.flags = Some(vec![WireguardParsedPeerFlags::ReplaceAllowedIps]);
            change.allowed_ips = Some(allowed);
        }
        changes.push(change);
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_key_is_private_and_lasts() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key");
        let key = KeyPair::open(&path).unwrap();
        assert_eq!(KeyPair::open(&path).unwrap().public, key.public);
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(!format!("{key:?}").contains(&key.private));
        // Alice's keys in RFC 7748, section 6.1.
        fs::write(&path, "dwdtCnMYpX08FsFyUbJmRd9ML4frwJkqsXf7pR25LCo=\n").unwrap();
        assert_eq!(
            KeyPair::open(&path).unwrap().public,
            "hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo="
        );
        fs::write(&path, "short").unwrap();
        assert!(
            KeyPair::open(&path)
                .unwrap_err()
                .to_string()
                .contains("not a WireGuard key")
        );
    }

    #[test]
    fn a_live_session_is_left_alone_and_a_former_peer_is_removed() {
        let peer = Peer {
            host: [192, 0, 2, 2].into(),
            cidrs: vec!["10.44.1.0/24".parse().unwrap()],
        };
        let wanted = BTreeMap::from([("b".to_owned(), peer)]);
        let mut held = changes(Vec::new(), &wanted, Duration::ZERO);
        assert_eq!(held[0].endpoint, "192.0.2.2:8472".parse().ok());
        assert_eq!(held[0].allowed_ips.as_ref().unwrap()[0].prefix_length, 24);
        held[0].last_handshake = Some(Duration::ZERO);
        for (now, endpoint) in [(SESSION, None), (2 * SESSION, held[0].endpoint)] {
            let change = changes(held.clone(), &wanted, now).remove(0);
            assert_eq!((change.endpoint, change.allowed_ips), (endpoint, None));
        }
        assert_eq!(
            changes(held, &BTreeMap::new(), SESSION),
            [WireguardPeerParsed::remove("b")]
        );
    }
}
