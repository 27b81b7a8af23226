//! Token refresh against a fake server, on a paused clock.

use std::sync::Mutex;

use async_trait::async_trait;
use serde_json::json;

use super::*;
use crate::proto::storage_request::Kind;
use crate::proto::{PodCertificate, StorageRequest, StorageResponse, TokenKeys, TrustFile};
use crate::session::dial::{Connection, DialError};

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Down,
    /// Signs with the key of this id, and accepts no other.
    /// It has stepped its clock at this revision.
    Up(&'static str, u64),
}

/// Its mode, and the number of tokens that it has issued.
struct Server(Mutex<(Mode, u32)>);

#[async_trait]
impl Dialer for Server {
    async fn dial(&self, _: &str) -> Result<Connection, DialError> {
        Err(DialError::Config("not part of this test".to_owned()))
    }

    async fn issue_token(&self, request: TokenRequest) -> Result<Token, DialError> {
        let (mode, count) = &mut *self.0.lock().unwrap();
        match *mode {
            Mode::Down => Err(DialError::Refused("down".to_owned())),
            Mode::Up(key, clock_step) => {
                *count += 1;
                Ok(Token {
                    token: format!("{}-{count}", request.audience),
                    key_id: key.to_owned(),
                    clock_step,
                    expiration_seconds: request.expiration_seconds,
                })
            }
        }
    }

    async fn storage(&self, request: StorageRequest) -> Result<StorageResponse, DialError> {
        let Mode::Up(key, _) = self.0.lock().unwrap().0 else {
            return Err(DialError::Refused("down".to_owned()));
        };
        let mut response = StorageResponse::default();
        match request.kind {
            Some(Kind::Certificate(_)) => {
                response.certificate = Some(PodCertificate {
                    chain: key.to_owned(),
                    refresh_in_ms: 1_000_000,
                    expires_in_ms: 1_700_000,
                })
            }
            _ => response.trust_bundles.push(TrustFile {
                volume: "v".to_owned(),
                path: "roots".to_owned(),
                pem: key.to_owned(),
                ..TrustFile::default()
            }),
        }
        Ok(response)
    }

    async fn token_keys(&self) -> Result<TokenKeys, DialError> {
        match self.0.lock().unwrap().0 {
            Mode::Up(key, clock_step) => Ok(TokenKeys {
                ids: vec![key.to_owned()],
                clock_step,
            }),
            Mode::Down => Err(DialError::Refused("down".to_owned())),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_is_replaced_in_time_and_kept_while_no_server_answers() {
    let source = json!({"serviceAccountToken": {"audience": "vault", "expirationSeconds": 1_000}});
    let pod = json!({"spec": {"volumes": [{"name": "v", "projected": {"sources": [source]}}]}});
    let (pod, client) = (Pod::parse(&pod).unwrap(), TokenClient::default());
    let server = Arc::new(Server(Mutex::new((Mode::Down, 0))));
    client.connect(server.clone());
    let tokens = watch::Sender::<PodTokens>::default();
    let check = async {
        // The server's mode and for how many seconds; the pod's token afterwards.
        for (mode, seconds, expected) in [
            (Mode::Down, 1, "failed: down"),
            (Mode::Up("a", 0), 11, "vault-1"),
            (Mode::Up("a", 0), 750, "vault-1"),
            (Mode::Up("a", 0), 50, "vault-2"),
            (Mode::Down, 2_000, "vault-2"),
            (Mode::Up("a", 0), 11, "vault-3"),
            (Mode::Up("b", 0), 11, "vault-4"),
            (Mode::Up("b", 0), 700, "vault-4"),
            (Mode::Up("b", 9), 11, "vault-5"),
            (Mode::Up("b", 9), 700, "vault-5"),
        ] {
            server.0.lock().unwrap().0 = mode;
            sleep(Duration::from_secs(seconds)).await;
            let found = match tokens.borrow().values().next().unwrap() {
                TokenState::Issued(token) => token.clone(),
                TokenState::Failed(why) => format!("failed: {why}"),
            };
            assert_eq!(found, expected, "after {seconds} s");
        }
    };
    tokio::select! {
        () = check => {}
        () = client.keep(&pod, &tokens, &|| (), &|_, _| ()) => panic!("the refresh ended"),
        () = client.follow_keys() => panic!("the check of keys ended"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_certificate_and_its_key_are_replaced_together_and_roots_follow_their_bundles() {
    let certificate =
        json!({"keyType": "ED25519", "keyPath": "key", "certificateChainPath": "chain"});
    let sources =
        json!([{"podCertificate": certificate}, {"clusterTrustBundle": {"path": "roots"}}]);
    let pod = json!({"spec": {"volumes": [{"name": "v", "projected": {"sources": sources}}]}});
    let (pod, client) = (Pod::parse(&pod).unwrap(), TokenClient::default());
    let server = Arc::new(Server(Mutex::new((Mode::Down, 0))));
    client.connect(server.clone());
    let (tokens, mut keys) = (watch::Sender::<PodTokens>::default(), BTreeSet::new());
    let file = |path| match &tokens.borrow()[&TokenSource::pem("v", path)] {
        TokenState::Issued(pem) => Some(pem.clone()),
        _ => None,
    };
    let check = async {
        // The server's mode and for how many seconds; then the chain, the roots, and how many keys the pod has seen.
        for (mode, seconds, expected, key_count) in [
            (Mode::Down, 1, ["", ""], 0),
            (Mode::Up("a", 0), 11, ["a", "a"], 1),
            (Mode::Up("b", 0), 900, ["a", "b"], 1),
            (Mode::Down, 900, ["a", "b"], 1),
            (Mode::Up("c", 0), 11, ["c", "c"], 2),
        ] {
            server.0.lock().unwrap().0 = mode;
            sleep(Duration::from_secs(seconds)).await;
            keys.extend(file("key"));
            assert_eq!(
                ["chain", "roots"].map(|it| file(it).unwrap_or_default()),
                expected
            );
            assert_eq!(keys.len(), key_count);
        }
    };
    let warnings = Mutex::new(Vec::new());
    let warn = |reason: &str, _| warnings.lock().unwrap().push(reason.to_owned());
    tokio::select! {
        () = check => {}
        () = client.keep(&pod, &tokens, &|| (), &warn) => panic!("the refresh ended"),
    }
    let expected = ["CertificateOverdueForRefresh", "CertificateExpired"];
    assert_eq!(*warnings.lock().unwrap(), expected);
}
