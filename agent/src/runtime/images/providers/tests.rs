//! `sh` as a plugin, which records its requests.

use std::fs;

use serde_json::Value;

use super::*;

const VERSION: &str = "credentialprovider.kubelet.k8s.io/v1";

fn load(dir: &Path, answer: &Value, (field, value): (&str, Value)) -> Result<Providers, String> {
    let mut provider = json!({
        "name": "sh", "apiVersion": VERSION, "matchImages": ["*.example"], "defaultCacheDuration": "1h",
        "args": ["-c", "cat >>$0; echo \"$ANSWER\"", dir.join("requests")], "env": [{"name": "ANSWER", "value": answer.to_string()}],
    });
    provider[field] = value;
    let config = json!({"apiVersion": "kubelet.config.k8s.io/v1", "kind": "CredentialProviderConfig", "providers": [provider]});
    fs::write(dir.join("config.json"), config.to_string()).unwrap();
    Providers::load(dir, Path::new("/bin"))
}

#[tokio::test]
async fn answers_are_cached_as_the_plugin_asks() {
    for (key, duration, calls) in [
        ("Image", None, 3),
        ("Registry", None, 2),
        ("Global", None, 1),
        ("Global", Some("0s"), 4),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let auth = json!({"*.example": {"username": "u", "password": "p"}});
        let answer = json!({"apiVersion": VERSION, "kind": "CredentialProviderResponse", "cacheKeyType": key, "cacheDuration": duration, "auth": auth});
        let providers = load(dir.path(), &answer, ("name", json!("sh"))).unwrap();
        for image in [
            "a.example/x:1",
            "a.example/x:2",
            "a.example/y",
            "b.example/x",
        ] {
            assert_eq!(providers.lookup(image).await.0[0].password, "p");
        }
        assert_eq!(providers.lookup("a.test/x").await, (vec![], vec![]));
        let requests = fs::read_to_string(dir.path().join("requests")).unwrap();
        let first = json!({"apiVersion": VERSION, "kind": "CredentialProviderRequest", "image": "a.example/x"}).to_string();
        assert_eq!(
            (requests.lines().next(), requests.lines().count()),
            (Some(&*first), calls),
            "{key}"
        );
    }
}

#[tokio::test]
async fn errors_name_their_cause() {
    for (change, expected) in [
        (("name", json!("../sh")), "the name must be"),
        (
            ("name", json!("absent")),
            "cannot run the credential provider /bin/absent",
        ),
        (
            ("defaultCacheDuration", json!("-1s")),
            "defaultCacheDuration",
        ),
        (("tokenAttributes", json!({})), "not supported"),
        (("name", json!("sh")), "the credential provider sh failed"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let said = match load(dir.path(), &json!("no response"), change) {
            Ok(providers) => providers.lookup("a.example/x").await.1.concat(),
            Err(error) => error,
        };
        assert!(said.contains(expected), "{said}");
    }
}
