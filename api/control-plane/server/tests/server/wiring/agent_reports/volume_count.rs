//! The status counts the built-in volumes that have data.

use super::*;
use types::local_volume::{self, STATE_ANNOTATION};

async fn count(server: &Server) -> Value {
    let (_, mut status) = server.get("/reckon/v1/status").await;
    status["volumesWithoutBackup"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_counts_the_built_in_volumes_that_have_data() {
    let server = server().await;
    assert_eq!(count(&server).await, 0);

    for (digit, driver, state, expected) in [
        (1, local_volume::PROVISIONER, "Present", 1),
        (2, "example.com", "Present", 1),
        (3, local_volume::PROVISIONER, "Requested", 1),
        (4, local_volume::PROVISIONER, "Missing", 1),
        (5, local_volume::PROVISIONER, "Present", 2),
    ] {
        let id = format!("00000000-0000-0000-0000-00000000000{digit}");
        let mut source = local_volume::source(&id, "a");
        source["driver"] = json!(driver);
        let volume = json!({
            "metadata": {"name": format!("pvc-{id}"), "annotations": {STATE_ANNOTATION: state}},
            "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Mi"}, "csi": source},
        });
        let (code, answer) = server
            .json("POST", "/api/v1/persistentvolumes", volume)
            .await;
        assert_eq!(code, 201, "{answer}");

        assert_eq!(count(&server).await, expected, "{driver}, {state}");
    }
}
