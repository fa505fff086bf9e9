//! Probes the capabilities of each backend or SSH host, and suggests remedies for missing ones. To
//! add a backend, add a match arm in [`probe_all_backends`].

use std::fs::OpenOptions;

use cluster::{Backend, Engine, Remedy};
use futures_util::future::join_all;
use nemeses::{Capabilities, Fault, Lack};
use serde_json::{Value, json};

use crate::definitions::backend;
use crate::definitions::suite::default_params;
use crate::run::preflight;

/// The result of probing a backend or an SSH host.
pub struct BackendStatus {
    /// The name of the backend or host.
    pub name: String,
    /// Whether a cluster can run there; `None` if that was not probed.
    pub works: Option<bool>,
    /// The probe's findings, in one sentence.
    pub found: String,
    /// Changes that would make it usable, or support more faults.
    pub remedies: Vec<Remedy>,
    /// The capabilities that faults can use.
    can: Capabilities,
    /// The faults whose action the nodes refuse, with the reason.
    refused: Vec<(&'static str, String)>,
}

impl BackendStatus {
    fn new(name: &str, works: impl Into<Option<bool>>, found: impl Into<String>) -> BackendStatus {
        BackendStatus {
            name: name.to_owned(),
            works: works.into(),
            found: found.into(),
            remedies: Vec::new(),
            can: Capabilities::all(),
            refused: Vec::new(),
        }
    }

    /// A backend or host on which no cluster can run, with the reason.
    pub fn unusable(name: &str, why: String) -> BackendStatus {
        BackendStatus::new(name, false, why)
    }

    fn with_remedy(mut self, remedy: Remedy) -> BackendStatus {
        if !self.remedies.contains(&remedy) {
            self.remedies.push(remedy);
        }
        self
    }

    /// Builds the status from the results of capability probes.
    pub fn from_probes(name: &str, tried: &[cluster::Capability]) -> BackendStatus {
        let lacks: Vec<_> = tried
            .iter()
            .filter(|one| !one.works && !one.optional)
            .collect();
        let mut status = match lacks.first() {
            Some(lack) => BackendStatus::new(name, false, &lack.found),
            None => {
                let last = tried.last().filter(|last| !last.optional);
                BackendStatus::new(name, true, last.map_or("", |last| &last.found))
            }
        };
        status.can = preflight::fault_capabilities(tried);
        let mut failed = tried.iter().filter(|one| !one.works);
        if let Some(lack) = failed.find(|one| one.name == cluster::NODE_NETWORKS) {
            status.found += &format!("network faults need one host per node: {}", lack.found);
            status.remedies.extend(lack.remedy.clone());
        }
        let remedies = lacks.into_iter().filter_map(|lack| lack.remedy.clone());
        remedies.fold(status, BackendStatus::with_remedy)
    }

    /// On a usable backend, tries each fault's node action, and records the unsupported ones.
    pub async fn probe_fault_actions(mut self, backend: &Backend) -> BackendStatus {
        let faults = nemeses::FAULTS.iter().filter(|_| self.works == Some(true));
        let actions =
            faults.filter_map(|&fault| Some((fault.name(), fault.action(&default_params(fault))?)));
        let (names, actions): (Vec<_>, Vec<_>) = actions.unzip();
        let reasons = preflight::actions::probe_actions(backend, &actions).await;
        for (name, reason) in names.into_iter().zip(reasons) {
            self.refused.extend(reason.map(|reason| (name, reason)));
        }
        self
    }

    /// Each fault, with the missing capability if it is unsupported.
    pub fn fault_support(&self) -> impl Iterator<Item = (&'static Fault, Option<Lack>)> {
        nemeses::FAULTS.iter().map(|&fault| {
            let refused = nemeses::refuse(fault, &default_params(fault), &self.can);
            let lack = refused.into_iter().next().map(|refused| refused.lack);
            (fault, lack.or_else(|| self.fault_refusal_reason(fault)))
        })
    }

    fn fault_refusal_reason(&self, fault: &Fault) -> Option<Lack> {
        let refused = self.refused.iter().find(|one| one.0 == fault.name());
        let without_pods =
            crate::definitions::suite::needs_pods(fault).then_some(preflight::NEEDS_PODS);
        Some(Lack {
            reason: refused
                .map(|(_, reason)| reason.as_str())
                .or(without_pods)?
                .to_owned(),
            change: None,
        })
    }

    /// The status for `--json`.
    pub fn to_json(&self) -> Value {
        let faults = self.fault_support().map(|(fault, lack)| match lack {
            _ if self.works != Some(true) => json!({ "name": fault.name(), "works": self.works }),
            None => json!({ "name": fault.name(), "works": true }),
            Some(lack) => json!({
                "name": fault.name(), "works": false, "why": lack.reason, "remedy": lack.change,
            }),
        });
        json!({
            "name": self.name,
            "usable": self.works,
            "found": self.found,
            "remedies": self.remedies,
            "faults": faults.collect::<Vec<_>>(),
        })
    }
}

/// Probes all backends. `local` has the probed capabilities of the local backend.
pub async fn probe_all_backends(local: &[cluster::Capability]) -> Vec<BackendStatus> {
    let statuses = backend::BACKENDS.iter().map(async |&name| match name {
        backend::LOCAL => {
            BackendStatus::from_probes(name, local)
                .probe_fault_actions(&Backend::Local)
                .await
        }
        backend::SSH => ssh_status(),
        backend::VM => vm_status(),
        engine => probe_engine(engine).await,
    });
    join_all(statuses).await
}

/// Probes a container engine by starting a cluster, if an image is available.
async fn probe_engine(engine: &str) -> BackendStatus {
    if !which::which(engine).is_ok() {
        let package = engine.replace("docker", "docker.io");
        let install = Remedy::command("as root", format!("apt install {package}"));
        return BackendStatus::new(engine, false, "not installed").with_remedy(install);
    }
    let images = match cluster::images(engine, backend::IMAGE_PREFIX).await {
        Ok(images) => images,
        Err(error) => {
            let why = error.to_string();
            let remedy = if why.contains("permission denied") {
                Remedy::command(
                    "as root, and log in again",
                    format!("usermod -aG {engine} YOUR-NAME"),
                )
            } else {
                Remedy::command("as root", format!("systemctl start {engine}"))
            };
            return BackendStatus::new(engine, false, why).with_remedy(remedy);
        }
    };
    let Some(image) = images.into_iter().next() else {
        let build = format!("schism image build conclave --backend {engine}");
        let build = Remedy::command("build a system image", build);
        return BackendStatus::new(engine, false, "available, but no image has been built")
            .with_remedy(build);
    };
    let backend = Backend::Containers(Engine {
        command: engine.to_owned(),
        image: image.clone(),
    });
    let tried = cluster::try_out(backend.clone(), None);
    match tried.await {
        Ok(found) => {
            let mut status = BackendStatus::new(engine, true, format!("{found}, using {image}"));
            // Containers share this host's clock.
            status.can = preflight::fault_capabilities(&[]);
            status.probe_fault_actions(&backend).await
        }
        Err(error) => BackendStatus::new(engine, false, format!("{image}: {error}")),
    }
}

/// Checks the prerequisites of the VM backend.
fn vm_status() -> BackendStatus {
    const QEMU: &str = "qemu-system-x86_64";
    if !which::which(QEMU).is_ok() {
        let install = Remedy::command("as root", "apt install qemu-system-x86");
        return BackendStatus::new(backend::VM, false, "QEMU is not installed")
            .with_remedy(install);
    }
    let kvm = OpenOptions::new().read(true).write(true).open("/dev/kvm");
    let found = match kvm {
        Ok(_) => "QEMU and /dev/kvm are available".to_owned(),
        Err(error) => format!("QEMU is installed, but slow without KVM: /dev/kvm: {error}"),
    };
    let build = "schism image build conclave --backend vm";
    // Booting a VM takes too long for a probe.
    BackendStatus::new(backend::VM, None, found)
        .with_remedy(Remedy::command("build a system image once", build))
}

/// The status of the SSH backend when no hosts are given.
fn ssh_status() -> BackendStatus {
    if cfg!(feature = "ssh") {
        let ask = Remedy::command("check the hosts", "schism doctor --machines machines.toml");
        return BackendStatus::new(backend::SSH, None, "depends on the remote hosts")
            .with_remedy(ask);
    }
    let build = "cargo build --release --features ssh";
    BackendStatus::new(backend::SSH, false, "schism was built without ssh")
        .with_remedy(Remedy::command("rebuild schism", build))
}
