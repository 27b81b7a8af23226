//! Adds a projected volume's service account tokens, certificates and trust bundles to its files.

use std::path::Path;

use types::pod::{Pod, Volume};

use super::VolumeError;
use super::atomic::{Access, Files};
use super::sources::insert;
use crate::session::objects::Missing;
use crate::session::tokens::{PodTokens, TokenSource, TokenState};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    WriteFiles,
    /// The volume has a token from before the agent's restart, and no other has arrived yet.
    KeepVolume,
}

/// A pod that has not started waits for its tokens. `in_use`: it has started.
pub(super) fn add(
    volume: &Volume,
    pod: &Pod,
    tokens: &PodTokens,
    dir: &Path,
    in_use: bool,
    files: &mut Files,
) -> Result<Outcome, VolumeError> {
    let Some(projected) = &volume.projected else {
        return Ok(Outcome::WriteFiles);
    };
    let of_volume = Access::DEFAULT
        .with(None, only_user(pod))
        .with(projected.default_mode, projected.default_user);

    for part in &projected.sources {
        let mut access = of_volume.with(None, part.credential_user());
        if access.user.is_some() || pod.spec.security_context.fs_group.is_some() {
            access.mode = 0o600;
        }

        for (path, source) in TokenSource::of(&volume.name, part) {
            let what = match source {
                TokenSource::Account(..) => "token",
                TokenSource::Pem { .. } => "certificate",
            };
            match tokens.get(&source) {
                Some(TokenState::Issued(token)) => {
                    insert(files, path, token.clone().into_bytes(), access)?;
                }
                _ if dir.join(path).is_file() => return Ok(Outcome::KeepVolume),
                _ if in_use => {}
                Some(TokenState::Failed(why)) => {
                    return Err(VolumeError::Fetch(volume.name.clone(), what, why.clone()));
                }
                None => return Err(Missing::NotYet(what, path.to_owned()).into()),
            }
        }
    }
    Ok(Outcome::WriteFiles)
}

/// The user that the spec gives every container, if there is one.
fn only_user(pod: &Pod) -> Option<i64> {
    let shared = pod.spec.security_context.run_as_user;
    let containers = pod.spec.containers.iter().chain(&pod.spec.init_containers);
    let mut users = containers.map(|it| it.security_context.run_as_user.or(shared));
    let first = users.next()??;
    users.all(|user| user == Some(first)).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn volumes(default_user: Option<u32>, user: Option<u32>) -> Value {
        let sources = json!([{"serviceAccountToken": {"path": "token", "user": user}}]);
        json!([{"name": "v", "projected": {"defaultUser": default_user, "sources": sources}}])
    }

    fn check(spec: &Value, state: Option<TokenState>, has_file: bool, in_use: bool) -> String {
        let mut spec = spec.clone();
        if spec["volumes"].is_null() {
            spec["volumes"] = volumes(None, None);
        }
        let pod = Pod::parse(&json!({"spec": spec})).unwrap();
        let dir = tempfile::tempdir().unwrap();
        if has_file {
            std::fs::write(dir.path().join("token"), "old").unwrap();
        }
        let tokens = TokenSource::all(&pod).into_iter().zip(state).collect();
        let (volume, mut files) = (&pod.spec.volumes[0], Files::new());
        match add(volume, &pod, &tokens, dir.path(), in_use, &mut files) {
            Err(error) => error.to_string(),
            Ok(Outcome::KeepVolume) => "unchanged".to_owned(),
            Ok(Outcome::WriteFiles) => match files.get("token") {
                Some(file) => format!("{:o} {:?}", file.access.mode, file.access.user),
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
    fn a_tokens_own_user_comes_before_its_volumes_and_its_pods() {
        for (run_as, default_user, user, expected) in [
            (Some(7), Some(8), Some(9), "600 Some(9)"),
            (Some(7), Some(8), None, "600 Some(8)"),
            (None, None, Some(0), "600 Some(0)"),
        ] {
            let spec = json!({
                "securityContext": {"runAsUser": run_as}, "containers": [{}], "volumes": volumes(default_user, user),
            });
            let state = Some(TokenState::Issued("a".into()));
            assert_eq!(check(&spec, state, false, false), expected, "{spec}");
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
