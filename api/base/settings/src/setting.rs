//! The rows of the table: a flag with its class, and for one of the cluster's, the setting behind it.

use crate::kind::Kind;
use serde_json::Value;

#[derive(Clone, Copy, Debug)]
pub enum Class {
    /// Of one machine: its name, addresses, directories, keys and disk.
    Machine,
    /// Of one start. It is never in the log.
    Start,
    /// A field of ClusterSettings.
    Cluster(&'static Setting),
}

/// A flag of `reckon server`.
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// Without dashes.
    pub name: &'static str,
    pub class: Class,
    /// The server's recovery bundle has it.
    pub is_saved: bool,
    /// `reckon token create` prints it for a joining server.
    pub is_printed: bool,
    /// Its value is a path, which is made absolute.
    pub is_path: bool,
}

impl Flag {
    pub(crate) const fn new(name: &'static str, class: Class) -> Self {
        Self {
            name,
            class,
            is_saved: false,
            is_printed: false,
            is_path: false,
        }
    }

    pub(crate) const fn of_cluster(setting: &'static Setting) -> Self {
        Self {
            is_path: setting.kind.is_path(),
            ..Self::new(setting.flag, Class::Cluster(setting))
                .saved()
                .printed()
        }
    }

    pub(crate) const fn saved(mut self) -> Self {
        self.is_saved = true;
        self
    }

    pub(crate) const fn printed(mut self) -> Self {
        self.is_printed = true;
        self
    }

    pub(crate) const fn path(mut self) -> Self {
        self.is_path = true;
        self
    }

    pub fn setting(&self) -> Option<&'static Setting> {
        match self.class {
            Class::Cluster(setting) => Some(setting),
            Class::Machine | Class::Start => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    Authentication,
    Authorization,
    Admission,
    Audit,
    ServiceAccounts,
    /// The virtual IP and the names in the servers' certificates.
    Address,
    Archive,
    /// The credentials for calls to kubelets and extension API servers.
    Outbound,
    Controllers,
}

impl Section {
    /// Whether a server that differs in it, or lacks what it needs, would let in or overlook a request.
    pub fn guards_requests(self) -> bool {
        matches!(
            self,
            Self::Authentication | Self::Authorization | Self::Admission | Self::Audit
        )
    }
}

/// One of the cluster's settings.
#[derive(Debug)]
pub struct Setting {
    /// Without dashes.
    pub flag: &'static str,
    /// In the `spec` of ClusterSettings.
    pub field: &'static str,
    pub section: Section,
    pub kind: Kind,
    /// As the flag takes it.
    pub default: Option<&'static str>,
    /// The flags without which it has no effect.
    pub requires: &'static [&'static str],
    /// The flags that it cannot be combined with. Only one of two settings names the other.
    pub excludes: &'static [&'static str],
    /// No edit changes it.
    pub is_fixed: bool,
    pub needs_restart: bool,
    /// For `--help` and `kubectl explain`.
    pub help: &'static str,
}

impl PartialEq for Setting {
    fn eq(&self, other: &Self) -> bool {
        self.flag == other.flag
    }
}

impl Setting {
    pub(crate) const fn new(flag: &'static str, field: &'static str, kind: Kind) -> Self {
        Self {
            flag,
            field,
            section: Section::Controllers,
            kind,
            default: None,
            requires: &[],
            excludes: &[],
            is_fixed: false,
            needs_restart: false,
            help: "",
        }
    }

    pub(crate) const fn in_section(mut self, section: Section) -> Self {
        self.section = section;
        self
    }

    pub(crate) const fn or(mut self, default: &'static str) -> Self {
        self.default = Some(default);
        self
    }

    pub(crate) const fn requires(mut self, flags: &'static [&'static str]) -> Self {
        self.requires = flags;
        self
    }

    pub(crate) const fn excludes(mut self, flags: &'static [&'static str]) -> Self {
        self.excludes = flags;
        self
    }

    pub(crate) const fn fixed(mut self) -> Self {
        self.is_fixed = true;
        self.at_restart()
    }

    pub(crate) const fn at_restart(mut self) -> Self {
        self.needs_restart = true;
        self
    }

    pub(crate) const fn help(mut self, help: &'static str) -> Self {
        self.help = help;
        self
    }

    pub fn default_value(&self) -> Option<Value> {
        match self.kind {
            Kind::Switch => Some(Value::Bool(false)),
            kind => kind.parse(&[self.default?.to_owned()]).ok(),
        }
    }

    pub fn conflicts_with(&self, other: &Self) -> bool {
        self.excludes.contains(&other.flag) || other.excludes.contains(&self.flag)
    }

    /// The help with the default.
    pub fn description(&self) -> String {
        match self.default {
            Some(default) => format!("{} [default: {default}]", self.help),
            None => self.help.to_owned(),
        }
    }
}
