//! Adds a projected volume's service account tokens, certificates and trust bundles to its files.

use std::path::Path;

use types::pod::{Pod, Volume};

use super::VolumeError;
use super::atomic::{Files, Owners};
use super::sources::{insert, mode};
use crate::session::objects::Missing;
use crate::session::tokens::{PodTokens, TokenSource, TokenState};

/// Returns the owners of the new files, or `None` if the volume must stay as it is: it has a token from before the agent's restart,
/// and no other has arrived yet.
///
/// A pod that has not started waits for its tokens. `in_use`: it has started.
pub(super) fn add(
    volume: &Volume,
    pod: &Pod,
    tokens: &PodTokens,
    dir: &Path,
    in_use: bool,
    files: &mut Files,
) -> Result<Option<Owners>, VolumeError> {
    let (user, mut owners) = (only_user(pod), Owners::new());
    let mode = if user.is_some() || pod.spec.security_context.fs_group.is_some() {
        0o600
    } else {
        mode(volume.projected.as_ref().and_then(|it| it.default_mode))
    };
    for (path, source) in TokenSource::of(volume) {
        let what = match source {
            TokenSource::Account(..) => "token",
            TokenSource::Pem { .. } => "certificate",
        };
        match tokens.get(&source) {
            Some(TokenState::Issued(token)) => {
                insert(files, path, token.clone().into_bytes(), mode)?;
                owners.extend(user.map(|user| (path.to_owned(), user)));
            }
            _ if dir.join(path).is_file() => return Ok(None),
            _ if in_use => {}
            Some(TokenState::Failed(why)) => {
                return Err(VolumeError::Fetch(volume.name.clone(), what, why.clone()));
            }
            None => return Err(Missing::NotYet(what, path.to_owned()).into()),
        }
    }
    Ok(Some(owners))
}

/// The user that the spec gives every container, if there is one.
fn only_user(pod: &Pod) -> Option<u32> {
    let shared = pod.spec.security_context.run_as_user;
    let containers = pod.spec.containers.iter().chain(&pod.spec.init_containers);
    let mut users = containers.map(|it| it.security_context.run_as_user.or(shared));
    let first = users.next()??;
    let is_only = users.all(|user| user == Some(first));
    u32::try_from(first).ok().filter(|_| is_only)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn check(spec: &Value, state: Option<TokenState>, has_file: bool, in_use: bool) -> String {
        let mut spec = spec.clone();
        spec["volumes"] = json!([{"name": "v", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}]);
        let pod = Pod::parse(&json!({"spec": spec})).unwrap();
        let dir = tempfile::tempdir().unwrap();
        if has_file {
            std::fs::write(dir.path().join("token"), "old").unwrap();
        }
        let tokens = TokenSource::all(&pod).into_iter().zip(state).collect();
        let (volume, mut files) = (&pod.spec.volumes[0], Files::new());
        match add(volume, &pod, &tokens, dir.path(), in_use, &mut files) {
            Err(error) => error.to_string(),
            Ok(None) => "unchanged".to_owned(),
            Ok(Some(owners)) => match files.get("token") {
                Some((_, mode)) => format!("{mode:o} {:?}", owners.get("token")),
                None => "no token".to_owned(),
            },
        }
    }

    #[test]
    fn a_missing_token_delays_only_a_new_pod() {
        let failed = || Some(TokenState::Failed("down".to_owned()));
        let refusal = "volume \"v\": failed to fetch token: down";
        for (state, has_file, in_use, expected) in [
            (None, false, false, "token \"token\" has not arrived yet"),
            (failed(), false, false, refusal),
            (failed(), false, true, "no token"),
            (failed(), true, true, "unchanged"),
            (None, true, false, "unchanged"),
            (Some(TokenState::Issued("a".into())), true, true, "644 None"),
        ] {
            assert_eq!(check(&json!({}), state, has_file, in_use), expected);
        }
    }

    #[test]
    fn a_token_belongs_to_the_pods_user_or_group() {
        let user = |id: u32| json!({"securityContext": {"runAsUser": id}});
        for (context, containers, expected) in [
            (json!({"runAsUser": 7}), json!([{}, user(7)]), "600 Some(7)"),
            (json!({"runAsUser": 7}), json!([{}, user(8)]), "644 None"),
            (json!({}), json!([user(7), {}]), "644 None"),
            (json!({"fsGroup": 9}), json!([{}]), "600 None"),
        ] {
            let spec = json!({"securityContext": context, "containers": containers});
            let state = Some(TokenState::Issued("a".into()));
            assert_eq!(check(&spec, state, false, false), expected, "{spec}");
        }
    }
}
