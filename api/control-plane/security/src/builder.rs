//! Builds authentication, authorization, admission and audit from the cluster's settings, and again after each change.
//!
//! A part whose settings are unchanged is kept, with its caches and connections. One that failed is tried again at each update.

use crate::admission_config::{Configuration, WebhookCredentials};
use crate::authentication::Authentication;
use crate::config::{Console, SignInConfig};
use crate::delegated::{self, Delegation};
use crate::service_accounts::{self, token_settings};
use crate::sign_in::SignIn;
use crate::tls::FrontProxyCa;
use crate::{audit, authorization, policy_status};
use admission::plugins::{self, PodSecurityConfig};
use apiserver::Security;
use apiserver::audit::{Audit, Counters};
use apiserver::authorizers::{Authorizer, Chain};
use apiserver::console::Pages;
use apiserver::registry::Registry;
use settings::table::NOT_READY_TOLERATION;
use settings::{Section, Settings};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use tokio::task::AbortHandle;

/// What the listener and the client of admission webhooks need.
#[derive(Default)]
pub struct Frontend {
    pub console: Option<Arc<dyn Pages>>,
    pub sign_in: Option<Arc<SignIn>>,
    pub front_proxy: Option<FrontProxyCa>,
    pub webhooks: Arc<WebhookCredentials>,
}

pub struct Builder {
    registry: Registry,
    ca_pem: String,
    /// What no setting replaces: the service accounts and the compiled roles, or a mirror's delegation.
    base: Security,
    is_delegated: bool,
    counters: Counters,
    authentication: Part<Authentication>,
    authorization: Part<Option<Arc<Chain>>>,
    pod_security: PodSecurityConfig,
    webhooks: Part<Arc<WebhookCredentials>>,
    audit: Part<Arc<Audit>>,
}

#[derive(Default)]
struct Part<T> {
    /// None after a failure.
    inputs: Option<Settings>,
    value: T,
}

impl<T> Part<T> {
    /// After a failure the previous value stays.
    fn update(
        &mut self,
        inputs: Settings,
        build: impl FnOnce(&T) -> Result<T, String>,
    ) -> Result<(), String> {
        if self.inputs.as_ref() == Some(&inputs) {
            return Ok(());
        }

        self.inputs = None;
        self.value = build(&self.value)?;
        self.inputs = Some(inputs);
        Ok(())
    }
}

impl Builder {
    /// The parts are empty until the first update. Tasks that run as long as the server does go into `background`.
    pub fn start(
        settings: &Settings,
        registry: &Registry,
        data_dir: &Path,
        ca_pem: &str,
        delegation: Option<Delegation>,
        background: &mut Vec<AbortHandle>,
    ) -> Self {
        let is_delegated = delegation.is_some();
        let base = delegation.map_or_else(
            || start_base(settings, registry, data_dir, background),
            delegated::security,
        );

        let counters = Counters::default();
        let audit = Part {
            inputs: None,
            value: Arc::new(Audit::new(None, Vec::new(), counters.clone())),
        };
        Self {
            registry: registry.clone(),
            ca_pem: ca_pem.to_owned(),
            base,
            is_delegated,
            counters,
            authentication: Part::default(),
            authorization: Part::default(),
            pod_security: PodSecurityConfig::default(),
            webhooks: Part::default(),
            audit,
        }
    }

    /// Returns why sections could not be built.
    pub fn update(&mut self, settings: &Settings) -> BTreeMap<Section, String> {
        if let Some(accounts) = &self.base.service_accounts {
            accounts.set_settings(token_settings(settings));
        }

        let outcomes = [
            (
                Section::Authentication,
                self.update_authentication(settings),
            ),
            (Section::Authorization, self.update_authorization(settings)),
            (Section::Admission, self.update_admission(settings)),
            (Section::Audit, self.update_audit(settings)),
        ];
        let faults = outcomes.into_iter();
        faults
            .filter_map(|(section, outcome)| Some((section, outcome.err()?)))
            .collect()
    }

    fn update_authentication(&mut self, settings: &Settings) -> Result<(), String> {
        let inputs = settings.in_sections(&[Section::Authentication, Section::ServiceAccounts]);
        self.authentication.update(inputs, |previous| {
            if self.is_delegated {
                return previous.next_of_mirror(settings);
            }
            previous.next(settings, &self.registry, &self.ca_pem)
        })
    }

    fn update_authorization(&mut self, settings: &Settings) -> Result<(), String> {
        let inputs = settings.in_sections(&[Section::Authorization]);
        let build = |_: &_| Ok(Some(Arc::new(authorization::chain(settings)?)));
        let outcome = self.authorization.update(inputs, build);
        outcome.inspect_err(|_| self.authorization.value = None)
    }

    /// Pod Security needs no file, so it also holds for the controllers' writes while a webhook's credentials are missing.
    fn update_admission(&mut self, settings: &Settings) -> Result<(), String> {
        self.webhooks
            .update(settings.in_sections(&[Section::Admission]), |_| {
                let configuration = Configuration::of(settings)?;
                let credentials = configuration.read_credentials();
                self.pod_security = configuration.pod_security;
                credentials.map(Arc::new)
            })
    }

    fn update_audit(&mut self, settings: &Settings) -> Result<(), String> {
        self.audit
            .update(settings.in_sections(&[Section::Audit]), |_| {
                audit::start(settings, self.registry.replica(), &self.counters).map(Arc::new)
            })
    }

    /// For the API.
    pub fn security(&self) -> Security {
        let (mut security, authentication) = (self.base.clone(), &self.authentication.value);
        security.audit = self.audit.value.clone();
        if self.is_delegated {
            security.tokens.splice(..0, authentication.tokens.clone());
            return security;
        }

        let nobody = || Arc::new(Chain(vec![Authorizer::AlwaysDeny]));
        let chain = self.authorization.value.clone().unwrap_or_else(nobody);
        security.authorizers = security.authorizers.with_chain(chain);
        security.authentication = authentication.rules.clone();
        security.tokens.extend(authentication.tokens.clone());
        security
    }

    /// The built-in admission plugins.
    pub fn plugins(&self, settings: &Settings) -> plugins::Chain {
        let toleration_s = settings.duration(&NOT_READY_TOLERATION).as_secs();
        plugins::Chain::configured(toleration_s as i64, self.pod_security.clone())
    }

    pub fn frontend(&self, settings: &Settings, console: Option<Console>) -> Frontend {
        let authentication = &self.authentication.value;
        Frontend {
            console: console.map(|pages| pages(SignInConfig::of(settings).as_ref())),
            sign_in: authentication.sign_in.clone(),
            front_proxy: authentication.front_proxy.clone(),
            webhooks: self.webhooks.value.clone(),
        }
    }
}

fn start_base(
    settings: &Settings,
    registry: &Registry,
    data_dir: &Path,
    background: &mut Vec<AbortHandle>,
) -> Security {
    let policies = policy_status::PolicyStatus {
        registry: registry.clone(),
        handled: 0,
    };
    background.push(apiserver::control_loop::spawn(registry.replica(), policies));

    let accounts = service_accounts::start(settings, data_dir, registry, background);
    Security {
        tokens: vec![accounts.clone()],
        service_accounts: Some(accounts),
        ..Security::default()
    }
}
