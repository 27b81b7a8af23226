//! Every hidden resource, with what a recovery, a fork and an import do to it. A new one cannot be named without deciding all three.

/// The state that a recovery takes the objects from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InRecovery {
    Moment,
    /// The newest that is known.
    End,
    /// The newest if one of the old servers goes on, and otherwise none.
    Server,
    Nowhere,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InFork {
    Keep,
    Drop,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InImport {
    /// From the source's objects and keys.
    Build,
    Omit,
}

macro_rules! hidden {
    ($($variant:ident = $name:literal: $recovery:ident, $fork:ident, $import:ident;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Hidden { $($variant),* }

        impl Hidden {
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),* }
            }

            pub fn in_recovery(self) -> InRecovery {
                match self { $(Self::$variant => InRecovery::$recovery),* }
            }

            pub fn in_fork(self) -> InFork {
                match self { $(Self::$variant => InFork::$fork),* }
            }

            pub fn in_import(self) -> InImport {
                match self { $(Self::$variant => InImport::$import),* }
            }
        }
    };
}

hidden! {
    // The CA stays, and so does the record of what it has signed and revoked.
    Revocations = "~revocations": End, Drop, Omit;
    UserCertificates = "~user-certificates": End, Drop, Omit;
    NodeNames = "~node-names": End, Drop, Omit;
    // A retired or replaced key stays so, and a shredded Secret too.
    TokenKeys = "~token-keys": End, Drop, Build;
    Recovery = "~recovery": End, Drop, Omit;
    SecretEncryption = "~secret-encryption": End, Keep, Build;
    SecretShreds = "~secret-shreds": End, Keep, Omit;
    // What earlier recoveries have recorded.
    Lineage = "~lineage": End, Drop, Omit;
    FormerNodes = "~former-nodes": End, Drop, Omit;
    NodeHandovers = "~node-handovers": End, Drop, Omit;
    // What the servers' flags have recorded. It follows the object ClusterSettings, which has rules of its own.
    ClusterSettings = "~cluster-settings": End, Drop, Omit;
    // Each recovery begins its own.
    Handover = "~handover": Nowhere, Drop, Omit;
    // What the leader last recorded of the servers. The events stay in history, and the next leader looks for itself.
    ServerEvents = "~server-events": Nowhere, Drop, Omit;
    // A manifest that was applied after the moment is not applied again, which would undo the recovery.
    Manifests = "~manifests": End, Drop, Omit;
    // A join token may have been deleted after the last event that is known.
    Tokens = "~tokens": Nowhere, Drop, Omit;
    // These describe the old servers and their flags.
    Members = "~members": Server, Drop, Omit;
    Reconcilers = "~reconcilers": Server, Keep, Omit;
    Settings = "~settings": Server, Drop, Omit;
    Archive = "~archive": Server, Drop, Omit;
    Fork = "~fork": Server, Drop, Omit;
    // These belong to the objects of the moment.
    ClusterIps = "~clusterips": Moment, Keep, Build;
    NodePorts = "~nodeports": Moment, Keep, Build;
    Log = "~log": Moment, Keep, Omit;
    Binds = "~binds": Moment, Keep, Omit;
    AutoscalerReadings = "~autoscaler-readings": Moment, Keep, Omit;
    SetAside = "~set-aside": Moment, Keep, Omit;
    NodeAddresses = "~node-addresses": Moment, Drop, Omit;
    // Only their revisions matter, for expectations.
    QuotaReceipts = "~quota-receipts": Moment, Drop, Omit;
    Policies = "~policies": Moment, Drop, Omit;
    Defaults = "~defaults": Moment, Drop, Omit;
    Admission = "~admission": Moment, Drop, Omit;
    Restores = "~restores": Moment, Drop, Omit;
    // It describes the history that stays readable.
    Coverage = "~coverage": End, Drop, Omit;
    // A mirror's source and coverage.
    Mirror = "~mirror": Moment, Drop, Omit;
    MirrorGaps = "~mirror-gaps": Moment, Drop, Omit;
    MirrorOpenGaps = "~mirror-open-gaps": Moment, Drop, Omit;
    // No state has these: one event creates and removes them, or only expectations name them.
    Access = "~access": Nowhere, Drop, Omit;
    Mutations = "~mutations": Nowhere, Drop, Omit;
    MirrorAuthors = "~mirror-authors": Nowhere, Drop, Omit;
    Retention = "~retention": Nowhere, Drop, Omit;
    Nothing = "~nothing": Nowhere, Drop, Omit;
}

impl Hidden {
    /// None for an API object.
    pub fn of(key: &crate::Key) -> Option<Self> {
        let all = if key.hidden() { Self::ALL } else { &[] };
        all.iter().copied().find(|it| key.resource == it.name())
    }
}

/// Each event that brings an object back changes this key. Controllers' destructive writes expect it to be unchanged, because they may
/// have been decided while that object was absent or terminating.
pub fn restore_fence() -> crate::Key {
    crate::Key::new(Hidden::Restores.name(), "", "fence")
}

/// Each event about a new leader, or about a server that goes or returns, rewrites this key and no other.
pub fn server_events_key() -> crate::Key {
    crate::Key::new(Hidden::ServerEvents.name(), "", "cluster")
}

impl crate::Envelope {
    /// The text for people, if this event is about a new leader, or about a server that goes or returns.
    pub fn server_event(&self) -> Option<&str> {
        match (&self.actor, &self.intent, self.happened.changes()) {
            (crate::Actor::Server { .. }, crate::Intent::Reconcile { what }, [record])
                if record.key.resource == Hidden::ServerEvents.name() && record.hash.is_some() =>
            {
                Some(what.as_str())
            }
            _ => None,
        }
    }
}

/// A hidden resource with one key per node. Whoever places a pod on a node without the scheduler rewrites that key, and the scheduler's
/// binds expect it unchanged.
pub const NODE_BINDS: &str = Hidden::Binds.name();
