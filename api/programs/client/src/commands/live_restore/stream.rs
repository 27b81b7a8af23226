//! Sends a restore request and follows its progress. If the stream breaks, the next server resumes the restore by its id.
//!
//! A request whose first line is lost is never sent again. It is resumed if it turns out to have written something.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use http::{Method, StatusCode};
use indicatif::{ProgressBar, ProgressStyle};
use protocol::{
    Received, RestoreItem, RestoreLine, RestoreProgress, RestoreRequest, RestoreResult, to_json,
};
use tokio::time::sleep;
use uuid::Uuid;

use super::lost_answer;
use crate::commands::resource::escape;
use crate::output;
use crate::rest::{Client, Lines, RequestError, Server};

/// Rounds of all servers in which nothing more was done, and the pause between two: an election, or a server that is started again.
const ROUNDS_MAX: usize = 30;
const PAUSE: Duration = Duration::from_secs(1);

type Item = Received<RestoreItem>;

/// What is known of it so far.
pub struct Restore {
    asked: RestoreRequest,
    audit_id: Uuid,
    /// A server has been asked, and what it did about it is not known.
    is_asked: bool,
    /// The last line.
    progress: Option<RestoreProgress<Item>>,
    /// The revisions that a lookup has found, after the first line was lost.
    looked_up: Vec<u64>,
    items: Vec<Item>,
    bar: ProgressBar,
}

impl Restore {
    pub fn new(asked: RestoreRequest) -> Self {
        let style = ProgressStyle::with_template("{bar:30} {pos} of {len} objects");
        let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
        Self {
            asked,
            audit_id: Uuid::new_v4(),
            is_asked: false,
            progress: None,
            looked_up: Vec::new(),
            items: Vec::new(),
            bar: ProgressBar::new(0).with_style(style),
        }
    }

    #[must_use]
    pub fn without_progress(mut self) -> Self {
        self.bar = ProgressBar::hidden();
        self
    }

    pub fn request(&self) -> &RestoreRequest {
        &self.asked
    }

    /// The answer, once all is done.
    pub async fn run(&mut self, client: &Client) -> Result<Received<RestoreResult>> {
        let mut rounds = 0;
        loop {
            let mut earlier_error = None;
            for server in client.failover_order() {
                let before = self.revisions().len();
                match self.listen(server).await {
                    Ok(answer) => {
                        self.bar.finish_and_clear();
                        return Ok(answer);
                    }
                    Err(failure) if self.may_go_on(&failure) => {
                        earlier_error = Some(failure.or_earlier(earlier_error));
                    }
                    Err(failure) if self.is_asked && !self.has_begun() && !self.asked.dry_run => {
                        self.look_up(client, &failure).await?;
                        earlier_error = Some(failure);
                    }
                    Err(failure) => {
                        self.bar.finish_and_clear();
                        return match self.asked.id {
                            Some(_) => Err(failure).with_context(|| self.so_far()),
                            None => Err(failure.into()),
                        };
                    }
                }
                if self.revisions().len() > before {
                    rounds = 0;
                }
            }
            let failure = earlier_error.context("a client has at least one server")?;
            rounds += 1;
            if !self.has_begun() || rounds > ROUNDS_MAX {
                self.bar.finish_and_clear();
                return match self.revisions() {
                    [] if !self.has_begun() || self.asked.dry_run => Err(failure.into()),
                    _ => Err(failure).with_context(|| self.so_far()),
                };
            }
            sleep(PAUSE).await;
        }
    }

    /// What is done and how to go on, for who reads nothing else of it.
    pub fn so_far(&self) -> String {
        if self.asked.dry_run || !self.is_asked {
            return "nothing was changed".to_owned();
        }

        let revisions = Vec::from_iter(self.revisions().iter().map(u64::to_string)).join(", ");
        let known = match &self.progress {
            Some(_) if revisions.is_empty() => {
                "nothing has been restored yet, but the step in progress may still complete"
                    .to_owned()
            }
            Some(RestoreProgress { done, of, .. }) => format!(
                "{done} of {of} objects were restored, in revision {revisions}; the step in progress may still complete"
            ),
            None if revisions.is_empty() => "the outcome is unknown".to_owned(),
            None => format!("revision {revisions} was written, and more may be left to do"),
        };
        let id = self.progress.as_ref().map_or(self.audit_id, |it| it.id);
        format!("{known} (check with 'reckon history --id {id}'). Run the same command to resume")
    }

    /// After an answer was lost before its first line. Returns if the restore has begun, and can be resumed.
    async fn look_up(&mut self, client: &Client, failure: &RequestError) -> Result<()> {
        let limit_s = lost_answer::REQUEST_TIMEOUT.as_secs();
        output::eprint_line(&output::escape(&format!(
            "The outcome is unknown, because {failure}. Looking for the request {} for up to {limit_s} s...",
            self.audit_id
        )));

        let namespace = self.asked.namespace.clone().unwrap_or_default();
        let found = lost_answer::revisions(client, self.audit_id, &namespace).await;
        self.looked_up = found.with_context(|| self.so_far())?;
        let Some(first) = self.looked_up.first() else {
            bail!(
                "nothing was written: the cluster has no record of the request after {limit_s} s. Run the command again"
            );
        };

        let id = lost_answer::restore_id(client, *first, &namespace).await;
        let id = id.with_context(|| self.so_far())?;
        self.asked.id = Some(id.with_context(|| self.so_far())?);
        Ok(())
    }

    fn announce_wait(&self, keys: &[String]) {
        let first = keys.first().map_or("", String::as_str);
        let objects = match keys.len() {
            0 | 1 => output::escape(first),
            count => format!("{} and {} more", output::escape(first), count - 1),
        };
        let line = format!("Waiting for the deletion of {objects} to finish...");
        self.bar.suspend(|| output::eprint_line(&line));
    }

    fn has_begun(&self) -> bool {
        self.progress.is_some() || !self.looked_up.is_empty()
    }

    fn revisions(&self) -> &[u64] {
        let told = self.progress.as_ref().map(|it| &it.revisions);
        told.unwrap_or(&self.looked_up)
    }

    /// Whether another server, or the same one a moment later, may do what this one did not.
    fn may_go_on(&self, failure: &RequestError) -> bool {
        match failure {
            _ if failure.refuses_confirmation() => true,
            RequestError::Diverged { .. } => true,
            RequestError::Unreachable { connected, .. } => {
                self.has_begun() || self.asked.dry_run || !connected
            }
            RequestError::InvalidResponse { .. } => self.has_begun(),
            // One that has not begun has done nothing when it says so.
            RequestError::Rejected { code, .. } => [
                StatusCode::TOO_MANY_REQUESTS,
                StatusCode::SERVICE_UNAVAILABLE,
                StatusCode::GATEWAY_TIMEOUT,
            ]
            .contains(code),
        }
    }

    async fn listen(&mut self, server: &Server) -> Result<Received<RestoreResult>, RequestError> {
        if let Some(progress) = &self.progress {
            self.asked.id = Some(progress.id);
            (self.asked.at, self.asked.before) = (progress.at.to_string(), None);
        }
        let path = if self.asked.objects.is_some() {
            "/reckon/v1/restore/upload?lines=true"
        } else {
            "/reckon/v1/restore?lines=true"
        };
        // The server authorizes the request by its query, before it reads the body.
        let namespace = escape(self.asked.namespace.as_deref().unwrap_or_default());
        let path = format!("{path}&namespace={namespace}");
        let body = to_json(&self.asked).into();
        let was_asked = std::mem::replace(&mut self.is_asked, true);
        let server = &server.with_audit_id(Some(self.audit_id));
        let answer = server.exchange(Method::POST, &path, body).await;
        let answer = answer.inspect_err(|failure| {
            let did_nothing = match failure {
                RequestError::Rejected { .. } | RequestError::Diverged { .. } => true,
                RequestError::Unreachable { connected, .. } => !connected,
                RequestError::InvalidResponse { .. } => false,
            };
            self.is_asked = was_asked || !did_nothing;
        })?;
        let mut lines = Lines::new(server, answer);
        let mut is_first = true;
        while let Some(mut line) = lines.next::<Received<RestoreLine<Item>>>().await? {
            let mut progress = match &mut *line {
                RestoreLine::Progress(progress) => std::mem::take(progress),
                RestoreLine::Failed { error } => {
                    // A first line comes before any write.
                    self.is_asked = self.has_begun();
                    return Err(RequestError::from_stream(error));
                }
                RestoreLine::Done(_) => {
                    let result = line.with_items(&self.items);
                    return result.map_err(|error| server.invalid_response(error));
                }
            };
            if std::mem::take(&mut is_first) {
                // It tells all that was done before, too.
                self.items.clear();
            }
            self.items.append(&mut progress.items);
            self.bar.set_length(progress.of as u64);
            self.bar.set_position(progress.done as u64);
            let was_waiting = self.progress.iter().any(|it| it.waiting_for.is_some());
            if let Some(keys) = &progress.waiting_for
                && !was_waiting
            {
                self.announce_wait(keys);
            }
            self.progress = Some(progress);
        }
        Err(server.invalid_response("the stream ended before the restore finished"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn who_stops_it_is_told_what_may_have_been_done() {
        for (is_asked, dry_run, says) in [
            (false, false, "nothing was changed"),
            (true, true, "nothing was changed"),
            (true, false, "the outcome is unknown (check with"),
        ] {
            let mut restore = Restore::new(RestoreRequest {
                dry_run,
                ..RestoreRequest::default()
            });
            restore.is_asked = is_asked;
            let said = restore.so_far();
            assert!(said.contains(says), "{is_asked} {dry_run}: {said}");
        }
    }

    #[test]
    fn an_unanswered_restore_is_sent_again_only_if_that_is_safe() {
        for (connected, dry_run, has_begun, expected) in [
            (false, false, false, true),
            (true, false, false, false),
            (true, true, false, true),
            // It is resumed by its id.
            (true, false, true, true),
        ] {
            let mut restore = Restore::new(RestoreRequest {
                dry_run,
                ..RestoreRequest::default()
            });
            restore.progress = has_begun.then(RestoreProgress::default);
            let failure = RequestError::Unreachable {
                server: String::new(),
                url: String::new(),
                reason: String::new(),
                connected,
            };

            let goes_on = restore.may_go_on(&failure);
            assert_eq!(goes_on, expected, "{connected} {dry_run} {has_begun}");
        }
    }

    #[test]
    fn what_another_server_may_do() {
        let refused = |code: u16| {
            RequestError::from_status(StatusCode::from_u16(code).unwrap(), &json!({}), &[])
        };
        for progress in [None, Some(RestoreProgress::default())] {
            let mut restore = Restore::new(RestoreRequest::default());
            restore.progress = progress;
            for (code, expected) in [
                // No leader, or behind the moment that was asked for: another need not be.
                (503, true),
                (504, true),
                (429, true),
                (404, false),
                (409, false),
            ] {
                let goes_on = restore.may_go_on(&refused(code));
                assert_eq!(goes_on, expected, "{code} after {:?}", restore.progress);
            }
        }
    }
}
