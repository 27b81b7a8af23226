//! Claims against a driver on a Unix socket.

use agent_protocol::plugins::dra::dra_plugin_server::{DraPlugin, DraPluginServer};
use tonic::{Request, Response, Status};

use super::*;
use crate::proto::{ClaimUse, DeviceShare, StorageResponse};
use crate::session::dial::{Connection, DialError};
use crate::unix_grpc;

/// As a driver it records `+UID` and `-UID`, and as a server the drivers whose slices are removed.
#[derive(Clone, Default)]
struct Recorder(Arc<Mutex<String>>);

impl Recorder {
    fn note(&self, sign: char, request: Request<dra::Claims>) -> String {
        let uid = request.into_inner().claims.remove(0).uid;
        *lock(&self.0) += &format!("{sign}{uid}");
        uid
    }
}

#[tonic::async_trait]
impl DraPlugin for Recorder {
    async fn node_prepare_resources(
        &self,
        request: Request<dra::Claims>,
    ) -> Result<Response<dra::PreparedClaims>, Status> {
        let devices = ["gpu/large", "nic"]
            .map(|it| dra::Device {
                request_names: vec![it.to_owned()],
                cdi_device_ids: vec![it.to_owned()],
                pool_name: "p".into(),
                device_name: it[..3].into(),
                share_id: Some(format!("share of {it}")),
            })
            .into();
        Ok(Response::new(dra::PreparedClaims {
            claims: [(
                self.note('+', request),
                dra::Prepared {
                    devices,
                    error: String::new(),
                },
            )]
            .into(),
        }))
    }

    async fn node_unprepare_resources(
        &self,
        request: Request<dra::Claims>,
    ) -> Result<Response<dra::UnpreparedClaims>, Status> {
        Ok(Response::new(dra::UnpreparedClaims {
            claims: [(self.note('-', request), dra::Unprepared::default())].into(),
        }))
    }
}

#[tonic::async_trait]
impl Dialer for Recorder {
    async fn dial(&self, _: &str) -> Result<Connection, DialError> {
        Err(DialError::Config("this mock has no sessions".to_owned()))
    }

    async fn storage(&self, request: StorageRequest) -> Result<StorageResponse, DialError> {
        if let Some(Kind::SliceRemoval(removal)) = request.kind
            && !removal.of_all_others
        {
            lock(&self.0).extend(removal.drivers);
        }
        Ok(StorageResponse::default())
    }
}

fn claim(uid: &str, request: &str) -> Vec<ReservedClaim> {
    let uses = vec![ClaimUse {
        container: "main".into(),
        request: request.into(),
    }];
    vec![ReservedClaim {
        name: uid.into(),
        uid: uid.into(),
        drivers: vec!["d".into()],
        devices: vec!["d/p/0".into()],
        uses,
        shares: Vec::new(),
    }]
}

#[tokio::test]
async fn shares_of_a_device_are_kept_apart_by_their_ids() {
    let folder = tempfile::tempdir().unwrap();
    let claims = Claims::open(&folder.path().join("claims.json")).unwrap();
    let _driver = claims.register("d", Path::new("unused.sock"), &[SERVICE.into()]);
    let share = |uid: &str, id: &str| {
        let mut claims = claim(uid, "");
        let device = claims[0].devices.remove(0);
        let id = id.into();
        claims[0].shares.push(DeviceShare { device, id });
        claims
    };

    // Each is held while the accepted ones before it still are.
    for (pod, claim, is_accepted) in [
        ("first", share("a", "1"), true),
        ("same claim", share("a", "1"), true),
        ("another share", share("b", "2"), true),
        ("allocated anew", share("a", "3"), false),
        ("same share", share("c", "1"), false),
        ("whole device", claim("d", ""), false),
    ] {
        assert_eq!(claims.hold("ns", pod, claim).is_ok(), is_accepted, "{pod}");
    }
}

#[tokio::test]
async fn a_shared_claim_keeps_its_device_until_its_last_pod_is_gone_also_across_a_restart() {
    let (folder, calls) = (tempfile::tempdir().unwrap(), Recorder::default());
    let (socket, file) = (
        folder.path().join("dra.sock"),
        folder.path().join("claims.json"),
    );
    let incoming = unix_grpc::incoming(unix_grpc::bind(&socket).unwrap());
    tokio::spawn(
        tonic::transport::Server::builder()
            .add_service(DraPluginServer::new(calls.clone()))
            .serve_with_incoming(incoming),
    );
    let claims = Claims::open(&file).unwrap();
    assert!(
        claims
            .hold("ns", "one", claim("a", ""))
            .unwrap_err()
            .contains("not registered")
            && claims.pods().is_empty()
    );
    let _driver = claims.register("d", &socket, &[SERVICE.into()]).unwrap();
    claims.hold("ns", "one", claim("a", "")).unwrap();
    claims.hold("ns", "two", claim("a", "gpu")).unwrap();
    for (pod, container, expected) in [
        ("one", "main", "gpu/large nic"),
        ("two", "main", "gpu/large"),
        ("one", "sidecar", ""),
    ] {
        assert_eq!(
            claims.of_container(pod, container).await.unwrap().join(" "),
            expected
        );
    }
    claims.release("one").await.unwrap();
    assert_eq!(*lock(&calls.0), "+a");

    let claims = Claims::open(&file).unwrap();
    let listed = &claims.listed("two", "main")[0].devices;
    assert_eq!(
        Vec::from_iter(listed.iter().map(|it| [&it.driver, &it.pool, &it.name])),
        [["d", "p", "gpu"]]
    );
    assert_eq!(listed[0].share_id.as_deref(), Some("share of gpu/large"));
    assert!(
        claims
            .release("two")
            .await
            .unwrap_err()
            .contains("not registered")
    );
    let _driver = claims.register("d", &socket, &[SERVICE.into()]).unwrap();
    assert!(
        claims
            .hold("ns", "three", claim("b", ""))
            .unwrap_err()
            .contains("an earlier pod")
    );
    assert_eq!(
        claims.of_container("two", "main").await.unwrap(),
        ["gpu/large"]
    );
    claims.release("two").await.unwrap();
    claims.hold("ns", "three", claim("b", "")).unwrap();
    assert_eq!(*lock(&calls.0), "+a+a-a");
}

#[tokio::test]
async fn a_beta_driver_unprepares_a_claim_before_it_gets_another_of_that_name() {
    let (folder, calls) = (tempfile::tempdir().unwrap(), Recorder::default());
    let socket = folder.path().join("dra.sock");
    let incoming = unix_grpc::incoming(unix_grpc::bind(&socket).unwrap());
    let only_beta: fn(Call) -> Call = |call| {
        rename_service(
            rename_service(call, SERVICE, "unserved"),
            BETA_SERVICE,
            SERVICE,
        )
    };
    tokio::spawn(
        tonic::transport::Server::builder()
            .layer(tower::util::MapRequestLayer::new(only_beta))
            .add_service(DraPluginServer::new(calls.clone()))
            .serve_with_incoming(incoming),
    );
    let claims = Claims::open(&folder.path().join("claims.json")).unwrap();
    assert!(claims.register("d", &socket, &["1.0.0".into()]).is_err());
    let _driver = claims
        .register("d", &socket, &[BETA_SERVICE.into()])
        .unwrap();
    claims.hold("ns", "one", claim("a", "")).unwrap();
    claims.of_container("one", "main").await.unwrap();

    let mut namesake = claim("a", "");
    namesake[0].uid = "b".into();
    namesake[0].devices = vec!["d/p/1".into()];
    let error = claims.hold("ns", "two", namesake.clone()).unwrap_err();
    assert!(error.contains("same name a and different UID a"), "{error}");
    claims.release("one").await.unwrap();
    claims.hold("ns", "two", namesake).unwrap();
    claims.of_container("two", "main").await.unwrap();
    assert_eq!(*lock(&calls.0), "+a-a+b");
}

#[tokio::test(start_paused = true)]
async fn a_driver_that_is_gone_before_the_next_check_loses_its_slices() {
    let (claims, removed) = (Arc::new(Claims::default()), Recorder::default());
    claims.connect(Arc::new(removed.clone()));
    let checker = claims.clone();
    tokio::spawn(async move { checker.remove_stale_slices().await });
    tokio::time::sleep(Duration::from_secs(61)).await;
    drop(claims.register("d", Path::new("gone.sock"), &[SERVICE.into()]));
    for expected in ["", "d", "d"] {
        tokio::time::sleep(Duration::from_secs(25)).await;
        assert_eq!(*lock(&removed.0), expected);
    }
}
