//! What a moment that cannot be read gets under `/at/`.

use crate::harness::{MAPS, server};

#[tokio::test(start_paused = true)]
async fn discovery_succeeds_so_that_kubectl_prints_the_error_of_the_read() {
    let server = server().await;
    for (moment, expected, cause) in [
        ("10m", 410, "before this cluster's first"),
        ("1798283", 400, "If you meant a time"),
        ("soon", 400, "not a revision or a time"),
        ("1999-01-01T00:00:00Z", 410, "before this cluster's first"),
        ("1000000000", 410, "before this cluster's first"),
    ] {
        for path in ["/api", "/apis", "/apis/apps/v1", "/openapi/v3"] {
            let (code, _) = server.get(&format!("/at/{moment}{path}")).await;
            assert_eq!(code, 200, "{moment} {path}");
        }
        for path in [MAPS, "/reckon/v1/events"] {
            let (code, status) = server.get(&format!("/at/{moment}{path}")).await;
            let message = status["message"].as_str().unwrap();
            assert!(code == expected && message.contains(cause), "{status}");
        }
    }
    // A revision just ahead may still come, so it is worth a retry.
    let soon = server.replica().view().revision + 1_000;
    let (code, _) = server.get(&format!("/at/{soon}{MAPS}?timeout=1s")).await;
    assert_eq!(code, 504);
}
