//! Claims against a driver on a Unix socket.

use agent_protocol::plugins::dra::dra_plugin_server::{DraPlugin, DraPluginServer};
use tonic::{Request, Response, Status};

use super::*;
use crate::proto::ClaimUse;
use crate::unix_grpc;

/// Records `+UID` and `-UID`.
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
    }]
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
