//! The addresses of running clusters.

use std::path::Path;

use params::SpecError;

use super::session::Target;
use crate::configuration::hosts;
use crate::configuration::member::Host;
use crate::configuration::source::path_error;

const FORMS: &str = "write ssh://[USER@]HOST[:PORT], the same with ssh+sudo://, docker://PROJECT, k8s://NAMESPACE/statefulset/NAME or k8s://NAMESPACE/LABEL=VALUE";

pub enum Address {
    Ssh(SshHost),
    /// A Compose project, or else the name of one container.
    Docker(String),
    Kubernetes(Pods),
}

pub struct SshHost {
    address: String,
    login: hosts::Address,
    uses_sudo: bool,
}

pub struct Pods {
    pub namespace: String,
    /// `KIND/NAME`, or a selector of labels.
    pub selection: String,
}

pub fn is_address(text: &str) -> bool {
    text.contains("://") && !Path::new(text).exists()
}

impl Address {
    pub fn parse(text: &str) -> Result<Address, SpecError> {
        let text = text.split_once('#').map_or(text, |(address, _)| address);
        // No part may be taken for an option of the program that gets it.
        let is_name = |part: &str| {
            !part.is_empty() && !part.starts_with('-') && !part.contains(char::is_whitespace)
        };
        let parsed = match text.split_once("://") {
            Some((scheme @ ("ssh" | "ssh+sudo"), rest)) => {
                hosts::Address::parse(&format!("ssh://{rest}"))
                    .filter(|login| is_name(&login.host) && login.path.trim_matches('/').is_empty())
                    .filter(|login| {
                        login
                            .credentials
                            .as_deref()
                            .is_none_or(|user| is_name(user) && !user.contains(':'))
                    })
                    .map(|login| {
                        let address = text.trim_end_matches('/').to_owned();
                        Address::Ssh(SshHost {
                            address,
                            login,
                            uses_sudo: scheme != "ssh",
                        })
                    })
            }
            Some(("docker", project)) if is_name(project) => {
                Some(Address::Docker(project.to_owned()))
            }
            Some(("k8s", rest)) => rest
                .split_once('/')
                .filter(|(namespace, selection)| {
                    is_name(namespace) && is_name(selection) && selection.contains(['/', '='])
                })
                .map(|(namespace, selection)| {
                    Address::Kubernetes(Pods {
                        namespace: namespace.to_owned(),
                        selection: selection.to_owned(),
                    })
                }),
            _ => None,
        };
        // The text may have a password.
        let shown = text.rsplit('@').next().unwrap_or_default();
        parsed.ok_or_else(|| {
            path_error(
                Path::new(shown),
                "this is not the address of a running cluster",
            )
            .help(format!("{FORMS}, and do not mix addresses with files"))
        })
    }
}

impl SshHost {
    pub fn target(&self) -> Target {
        let login = &self.login;
        let mut prefix = Vec::from(
            [
                "ssh",
                "-T",
                "-o",
                "BatchMode=yes",
                "-o",
                "ConnectTimeout=10",
            ]
            .map(str::to_owned),
        );
        if let Some(port) = login.port {
            prefix.extend(["-p".to_owned(), port.to_string()]);
        }
        if let Some(user) = &login.credentials {
            prefix.extend(["-l".to_owned(), user.clone()]);
        }
        prefix.extend(["--".to_owned(), login.host.clone()]);
        if self.uses_sudo {
            prefix.extend(["sudo", "-n"].map(str::to_owned));
        }
        Target {
            address: self.address.clone(),
            prefix,
            host: Host {
                names: vec![login.host.clone()],
                ..Host::default()
            },
            image: None,
            declared: None,
            shares_processes: false,
        }
    }
}
