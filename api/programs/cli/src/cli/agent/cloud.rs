//! The cloud provider flags of `reckon agent`.

use std::net::IpAddr;

use agent::CloudConfig;

#[derive(Clone, Copy, clap::ValueEnum)]
pub enum Provider {
    /// A cloud-controller-manager that you run
    External,
}

#[derive(clap::Args)]
#[group(skip)]
pub struct Flags {
    /// Leave the node's initialization and addresses to a cloud-controller-manager. A new node takes no pods until it is initialized
    #[arg(long, value_name = "PROVIDER", required_if_eq("pod_network", "cloud"))]
    cloud_provider: Option<Provider>,
    /// The node's spec.providerID, which identifies its instance to the cloud provider; it cannot be changed later
    #[arg(long, value_name = "ID", conflicts_with = "simulated", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    provider_id: Option<String>,
}

impl Flags {
    /// `routes`: the provider routes the pod CIDRs.
    pub fn to_config(&self, node_ip: Option<IpAddr>, routes: bool) -> CloudConfig {
        CloudConfig {
            external: self.cloud_provider.is_some(),
            routes,
            provider_id: self.provider_id.clone(),
            node_ip,
        }
    }
}
