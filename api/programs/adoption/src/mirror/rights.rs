//! Asks the source what the mirror may read, so that it sends no request that would be forbidden.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use serde_json::json;

use crate::source::{Source, SourceError};

const CONCURRENCY: usize = 8;
pub(super) const FOLLOW: &[&str] = &["list", "watch"];
pub(super) const GET: &[&str] = &["get"];
const ALL: &str = "*/*";

/// The verbs, the resource and the namespace.
type Question = (&'static [&'static str], String, String);

pub(super) struct Rights {
    pub source: Source,
    answers: BTreeMap<Question, bool>,
}

impl Rights {
    pub fn new(source: Source) -> Self {
        Self {
            source,
            answers: BTreeMap::new(),
        }
    }

    pub fn forget(&mut self, answer: bool) {
        self.answers.retain(|_, known| *known != answer);
    }

    pub async fn allows(
        &mut self,
        verbs: &'static [&'static str],
        resource: &str,
        namespace: &str,
    ) -> Result<bool, SourceError> {
        let question = (verbs, resource.to_owned(), namespace.to_owned());
        self.learn(vec![question.clone()]).await?;
        Ok(self.answers[&question])
    }

    /// Those of the resources that it may list and watch.
    pub async fn followed(
        &mut self,
        mut resources: Vec<String>,
        namespace: &str,
    ) -> Result<Vec<String>, SourceError> {
        let question = |resource: &String| (FOLLOW, resource.clone(), namespace.to_owned());
        if !self.allows(FOLLOW, ALL, namespace).await? {
            self.learn(resources.iter().map(question).collect()).await?;
            resources.retain(|it| self.answers[&question(it)]);
        }
        Ok(resources)
    }

    async fn learn(&mut self, mut questions: Vec<Question>) -> Result<(), SourceError> {
        questions.retain(|it| !self.answers.contains_key(it));
        let asked = Vec::from_iter(questions.into_iter().map(|it| ask(self.source.clone(), it)));
        let answers: Vec<_> = stream::iter(asked)
            .buffer_unordered(CONCURRENCY)
            .try_collect()
            .await?;
        self.answers.extend(answers);
        Ok(())
    }
}

async fn ask(source: Source, question: Question) -> Result<(Question, bool), SourceError> {
    let (verbs, name, namespace) = &question;
    let (group, resource) = name.split_once('/').unwrap_or(("", name));
    let name = if resource == "namespaces" {
        namespace.as_str()
    } else {
        ""
    };
    for verb in *verbs {
        let attributes = json!({"verb": verb, "group": group, "resource": resource, "namespace": namespace, "name": name});
        match source
            .allows(json!({"resourceAttributes": attributes}))
            .await
        {
            // A proxy may pass only reads. Then the lists will tell.
            Ok(true)
            | Err(SourceError {
                code: Some(403..=405 | 501),
                ..
            }) => {}
            Ok(false) => return Ok((question, false)),
            Err(error) => return Err(error),
        }
    }
    Ok((question, true))
}
