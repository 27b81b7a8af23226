//! The flags for calls to stock kubelets, with kube-apiserver's names.

use std::path::PathBuf;

#[derive(clap::Args)]
pub struct KubeletArgs {
    /// The CA of the kubelets' serving certificates [default: the cluster's]
    #[arg(long, value_name = "FILE")]
    pub kubelet_certificate_authority: Option<PathBuf>,
    /// The certificate that kubelets are shown [default: the server's own]
    #[arg(long, value_name = "FILE", requires = "kubelet_client_key")]
    kubelet_client_certificate: Option<PathBuf>,
    /// The private key for --kubelet-client-certificate
    #[arg(long, value_name = "FILE", requires = "kubelet_client_certificate")]
    kubelet_client_key: Option<PathBuf>,
}

impl KubeletArgs {
    pub fn client(&self) -> Option<(PathBuf, PathBuf)> {
        self.kubelet_client_certificate
            .clone()
            .zip(self.kubelet_client_key.clone())
    }

    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        let files = [
            (
                "--kubelet-certificate-authority",
                &self.kubelet_certificate_authority,
            ),
            (
                "--kubelet-client-certificate",
                &self.kubelet_client_certificate,
            ),
            ("--kubelet-client-key", &self.kubelet_client_key),
        ];
        files
            .into_iter()
            .filter_map(|(flag, file)| Some((flag, Some(file.as_ref()?.display().to_string()))))
            .collect()
    }
}
