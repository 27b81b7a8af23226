//! The certificates that this server reports in its status and its metrics.

use eventstore::Time;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use protocol::CertificateStatus;
use security::authority::CurrentTrust;
use security::certificate_expiry;
use security::revocation::Connections;
use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone)]
pub(crate) struct Certificates {
    pub trust: CurrentTrust,
    pub connections: Connections,
}

impl Certificates {
    pub fn list(&self) -> Vec<CertificateStatus> {
        let trust = self.trust.borrow().clone();
        certificate_expiry::of_server(&trust, &self.connections)
    }
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Certificates")
    }
}

impl Collector for Certificates {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let mut family = encoder.encode_descriptor(
            "reckon_certificate_expiration_timestamp_seconds",
            "Unix time at which a certificate expires: a CA's, this server's, or a connected node's.",
            None,
            MetricType::Gauge,
        )?;
        // A renewed CA may have the labels of its predecessor, and a series must not repeat.
        let mut series = BTreeMap::new();
        let certificates = self.list();
        for certificate in &certificates {
            let expires_s = Time::parse(&certificate.expires).map_or(0, Time::s);
            let labels = [
                ("role", certificate.role.as_str()),
                ("name", certificate.name.as_str()),
                ("serial", certificate.serial.as_str()),
            ];
            let latest_s = series.entry(labels).or_insert(expires_s);
            *latest_s = expires_s.max(*latest_s);
        }
        for (labels, expires_s) in series {
            family.encode_family(&labels)?.encode_gauge(&expires_s)?;
        }
        Ok(())
    }
}
