//! What `reckon history` and `reckon export` share: the flags that choose changes, and the requests to `/reckon/v1/changes`.

mod follow;

use anyhow::{Result, bail};
use http::StatusCode;
use protocol::{ChangePage, Unseen, UnseenReason};
use serde::de::DeserializeOwned;

use super::resource::{Target, escape};
use super::scope::Scope;
use crate::input;
use crate::rest::{Client, RequestError};

/// The most items that a server returns in one page.
pub const MAX_PAGE: usize = 1_000;

#[derive(clap::Args)]
#[group(id = "search")]
pub struct Args {
    /// A kind such as deployments, or an object such as deployment/web [default: every kind]
    #[arg(value_name = "KIND[/NAME]")]
    object: Option<String>,
    /// The object's name, if the first argument is only a kind
    name: Option<String>,
    /// Only this namespace
    #[arg(short, long)]
    pub namespace: Option<String>,
    /// All namespaces, and cluster-scoped objects
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    all_namespaces: bool,
    /// Only changes at or after this time or revision, such as 10m, yesterday or 2026-11-21T08:00:00Z
    #[arg(long, value_name = "MOMENT", allow_hyphen_values = true)]
    pub since: Option<String>,
    /// Only changes at or before this time or revision
    #[arg(long, value_name = "MOMENT", allow_hyphen_values = true)]
    pub until: Option<String>,
    /// Only changes by this user (also as an impersonator), controller or node. Without -n or an object, all namespaces are searched
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// Only requests that were made with the token or certificate of this id, such as JTI=… or X509SHA256=…. Without -n or an object, all namespaces are searched
    #[arg(long, value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    credential: Option<String>,
    /// Only changes with one of these verbs; update includes patch. The last six are accesses
    #[arg(long, value_delimiter = ',', ignore_case = true, value_parser = ["create", "update", "patch", "delete", "read", "exec", "attach", "portforward", "issue", "denied"])]
    verb: Vec<String>,

    /// Also list accesses: reads of Secrets, exec, attach, port-forward, issued tokens and certificates, and refusals
    #[arg(long, conflicts_with_all = ["selector", "field"])]
    access: bool,
    /// Only objects with these labels before or after the change, such as app=web
    #[arg(short = 'l', long, value_name = "SELECTOR")]
    selector: Option<String>,
    /// Only changes to this field, such as spec.replicas
    #[arg(long, value_name = "PATH")]
    field: Option<String>,
    /// Only what Argo CD or Flux changed in a sync of this commit or chart version. Without -n, all namespaces are searched
    #[arg(long, value_name = "SHA", conflicts_with = "access", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub commit: Option<String>,
    /// Print the values of Secrets instead of masking them
    #[arg(long)]
    pub show_secrets: bool,
}

/// A search, with its object and moments resolved.
pub struct Search<'a> {
    pub client: &'a Client,
    /// The object, if the search names one in one namespace.
    pub object: Option<Target>,
    /// None for all namespaces.
    pub namespace: Option<String>,
    pub(super) scope: Scope,
    /// What the search leaves out because the caller may not ask for all namespaces.
    pub(super) unseen: Vec<Unseen>,
    /// The query parameters that give the range, and all the others.
    range: String,
    filters: String,
}

impl Args {
    /// Whether anything but the scope is restricted.
    pub fn has_filter(&self) -> bool {
        let texts = [
            &self.since,
            &self.until,
            &self.user,
            &self.credential,
            &self.selector,
            &self.field,
            &self.commit,
        ];
        texts.iter().any(|text| text.is_some()) || !self.verb.is_empty() || self.access
    }

    /// `default_namespace` applies without `-n` and `-A`; None stands for all namespaces, except for a named object.
    pub async fn resolve<'a>(
        &self,
        client: &'a Client,
        default_namespace: Option<&str>,
    ) -> Result<Search<'a>> {
        client.require_supported_release().await?;

        let given = self.namespace.as_deref().filter(|name| !name.is_empty());
        let mut search = Search::new(client);
        let word = match &self.object {
            Some(first) => {
                let word = input::object::join(first, self.name.as_deref())?;
                Some(super::resource::kind_or_object(client, word).await?)
            }
            None => None,
        };

        match word.as_deref() {
            Some("") => {
                bail!("the kind is empty; specify one such as deployments, or leave it out")
            }
            Some(object) if object.contains('/') => {
                let target = Target::resolve(client, object, given).await?;
                search.set("resource", &target.resource());
                search.set("name", &target.name);
                if !self.all_namespaces || target.namespace.is_empty() {
                    search.namespace = Some(target.namespace.clone());
                    search.scope = Scope::of_object(&target);
                    search.object = Some(target);
                }
            }
            kind => {
                let namespace = given.or(default_namespace).filter(|_| !self.all_namespaces);
                search.namespace = namespace.map(str::to_owned);
                if given.is_none() && namespace.is_some() && self.spans_namespaces() {
                    self.widen(&mut search).await?;
                }

                let namespace = search.namespace.clone().unwrap_or_default();
                search.scope = Scope::of_namespace(&namespace);
                if let Some(kind) = kind {
                    search.set("resource", kind);
                    search.scope = Scope::of_kind(client, kind, &namespace).await?;
                }
            }
        }

        for (name, value) in [
            ("namespace", search.namespace.clone()),
            ("user", self.user.clone()),
            ("verb", Some(self.verb.join(","))),
            ("labelSelector", self.selector.clone()),
            ("field", self.field.clone()),
            ("showSecrets", Some(self.show_secrets.to_string())),
        ] {
            search.set(name, &value.unwrap_or_default());
        }
        if self.access {
            search.set("access", "true");
        }
        if let Some(credential) = &self.credential {
            search.set("credential", credential);
        }
        if let Some(commit) = &self.commit {
            search.set("commit", commit);
        }
        for (name, moment) in [("since", &self.since), ("until", &self.until)] {
            if let Some(moment) = moment {
                let moment = input::time::for_reading(moment, Some(client)).await?;
                search.set_range(name, &moment);
            }
        }
        Ok(search)
    }

    /// A user, a credential or a commit may have changed any namespace.
    fn spans_namespaces(&self) -> bool {
        self.user.is_some() || self.credential.is_some() || self.commit.is_some()
    }

    /// Extends the search to all namespaces, of which the server leaves out what the caller may not see. It refuses a caller who has
    /// the right to history, or to the accesses in it, only in single namespaces; that search keeps its namespace, and says so.
    async fn widen(&self, search: &mut Search<'_>) -> Result<(), RequestError> {
        let probe = format!(
            "/reckon/v1/changes?continue=1-0&verb={}{}",
            escape(&self.verb.join(",")),
            if self.access { "&access=true" } else { "" }
        );
        match search.client.read::<ChangePage>(&probe).await {
            Ok(_) => search.namespace = None,
            Err(RequestError::Rejected { code, .. }) if code == StatusCode::FORBIDDEN => {
                search.unseen.push(Unseen {
                    reason: UnseenReason::Rights,
                    what: "any other namespace, unless you name it with -n".to_owned(),
                });
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl<'a> Search<'a> {
    /// Of all changes.
    pub fn new(client: &'a Client) -> Self {
        Self {
            client,
            object: None,
            namespace: None,
            scope: Scope::AllNamespaces,
            unseen: Vec::new(),
            range: String::new(),
            filters: String::new(),
        }
    }

    /// The time of the first retained change at or after a revision. None if the caller cannot read one.
    pub async fn time_at(mut self, revision: u64) -> Option<String> {
        self.set("unfold", "true");
        if revision > 0 {
            self.set_range("since", &revision.to_string());
        }
        let page: ChangePage = self.page("oldest", 1, None).await.ok()?;
        Some(page.items.into_iter().next()?.event.when())
    }

    /// Adds a query parameter.
    pub fn set(&mut self, name: &str, value: &str) {
        self.filters += &format!("&{name}={}", escape(value));
    }

    /// Adds a query parameter that bounds the range, and so does not apply to `follow`.
    pub fn set_range(&mut self, name: &str, value: &str) {
        self.range += &format!("&{name}={}", escape(value));
    }

    /// Reads the first page, or the one that `token` names. `order` is `newest` or `oldest`.
    pub async fn page<T: DeserializeOwned>(
        &self,
        order: &str,
        limit: usize,
        token: Option<&str>,
    ) -> Result<ChangePage<T>> {
        let path = format!(
            "/reckon/v1/changes?order={order}&limit={limit}&continue={}{}{}",
            escape(token.unwrap_or_default()),
            self.filters,
            self.range
        );
        Ok(self.client.read(&path).await?)
    }
}
