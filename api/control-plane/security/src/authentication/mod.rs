//! Builds the authenticators of bootstrap tokens, OIDC and the token webhook, and the rules for anonymous requests and a front proxy.

mod bootstrap_token;
mod id_token;
mod key_set;
mod oidc;
pub mod sign_in;
mod token_upkeep;
pub(crate) mod token_webhook;

use crate::authentication_config::{Anonymous, Configuration};
use crate::config::SignInConfig;
use crate::service_accounts::token_settings;
use crate::tls::FrontProxyCa;
use apiserver::authentication_settings::{AuthenticationSettings, FrontProxyHeaders};
use apiserver::bearer::TokenAuthenticator;
use apiserver::registry::Registry;
use bootstrap_token::BootstrapTokens;
use http::HeaderName;
use oidc::Oidc;
use settings::{Setting, Settings, table};
use sign_in::SignIn;
use std::sync::Arc;
use token_webhook::TokenWebhook;
use tokio::task::AbortHandle;

/// Everything but the authenticator of service accounts. Its tasks end when it is dropped.
#[derive(Default)]
pub(super) struct Authentication {
    pub rules: Arc<AuthenticationSettings>,
    /// In the order in which they are asked.
    pub tokens: Vec<Arc<dyn TokenAuthenticator>>,
    pub sign_in: Option<Arc<SignIn>>,
    pub front_proxy: Option<FrontProxyCa>,
    oidc: Arc<Oidc>,
    tasks: Vec<AbortHandle>,
}

impl Drop for Authentication {
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

impl Authentication {
    /// What replaces this one under `settings`. An error names the flag at fault.
    pub fn next(
        &self,
        settings: &Settings,
        registry: &Registry,
        ca_pem: &str,
    ) -> Result<Self, String> {
        let accounts = token_settings(settings);
        let (oidc, anonymous) = issuers(settings, &accounts.issuers, &self.oidc)?;
        let mut next = Self::with_issuers(oidc, settings)?;
        next.rules = Arc::new(rules(settings, anonymous)?);

        if let Some(webhook) = TokenWebhook::of(settings, accounts.audiences())? {
            next.tokens.push(Arc::new(webhook));
        }
        if let Some(path) = settings.path(&table::FRONT_PROXY_CA) {
            next.front_proxy = Some(FrontProxyCa::start(
                &path,
                ca_pem.as_bytes(),
                &mut next.tasks,
            )?);
        }

        if settings.is_on(&table::BOOTSTRAP_TOKENS) {
            next.tokens
                .insert(0, Arc::new(BootstrapTokens(registry.clone())));
            let upkeep = token_upkeep::TokenUpkeep(registry.clone());
            next.tasks
                .push(apiserver::control_loop::spawn(registry.replica(), upkeep));
        }
        next.oidc.fetch_new_keys(&self.oidc);
        Ok(next)
    }

    /// The same for a mirror, which has only the issuers and the console's sign-in. Its source's service accounts may be one of them.
    pub fn next_of_mirror(&self, settings: &Settings) -> Result<Self, String> {
        let (oidc, _) = issuers(settings, &[], &self.oidc)?;
        oidc.fetch_new_keys(&self.oidc);
        Self::with_issuers(oidc, settings)
    }

    fn with_issuers(oidc: Oidc, settings: &Settings) -> Result<Self, String> {
        let mut next = Self::default();
        next.oidc = Arc::new(oidc);
        next.tokens.push(next.oidc.clone());

        if let Some(config) = SignInConfig::of(settings) {
            let sign_in = SignIn::new(config, next.oidc.clone());
            next.sign_in = Some(Arc::new(sign_in.map_err(|error| error.to_string())?));
        }
        Ok(next)
    }
}

/// Reads no file.
pub(super) fn check(settings: &Settings) -> Result<(), String> {
    let (_, anonymous) = issuers(
        settings,
        &token_settings(settings).issuers,
        &Oidc::default(),
    )?;
    rules(settings, anonymous).map(drop)
}

fn issuers(
    settings: &Settings,
    reserved: &[String],
    previous: &Oidc,
) -> Result<(Oidc, Option<Anonymous>), String> {
    let Some(document) = settings.get(&table::AUTHENTICATION_CONFIG) else {
        return Ok(Default::default());
    };
    let named = |why: String| format!("--{}: {why}", table::AUTHENTICATION_CONFIG.flag);

    let file = encoding::yaml::file::read(document.to_string().as_bytes());
    let file = file.map_err(|error| named(error.to_string()))?;
    let Configuration { jwt, anonymous } = Configuration::compile(file, reserved).map_err(named)?;
    Ok((Oidc::new(jwt, previous).map_err(named)?, anonymous))
}

fn rules(
    settings: &Settings,
    anonymous: Option<Anonymous>,
) -> Result<AuthenticationSettings, String> {
    let mut rules = AuthenticationSettings::default();
    if let Some(Anonymous {
        enabled,
        conditions,
    }) = anonymous
    {
        rules.refuses_anonymous = !enabled;
        rules.anonymous_paths = conditions.into_iter().map(|it| it.path).collect();
    }
    if settings.has(&table::FRONT_PROXY_CA) {
        rules.front_proxy = headers(settings)?;
    }
    Ok(rules)
}

fn headers(settings: &Settings) -> Result<FrontProxyHeaders, String> {
    let names = |setting: &Setting| {
        let parsed = settings.list(setting).into_iter().map(|name| {
            HeaderName::try_from(&name)
                .map_err(|_| format!("--{}: {name:?} is not a header name", setting.flag))
        });
        parsed.collect::<Result<Vec<_>, _>>()
    };
    Ok(FrontProxyHeaders {
        allowed_names: settings.list(&table::FRONT_PROXY_NAMES),
        username: names(&table::USERNAME_HEADERS)?,
        uid: names(&table::UID_HEADERS)?,
        group: names(&table::GROUP_HEADERS)?,
        extra_prefixes: names(&table::EXTRA_HEADER_PREFIXES)?,
    })
}
