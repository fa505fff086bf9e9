//! Probes the capabilities of each backend or SSH host, and suggests remedies for missing ones. To
//! add a backend, add a match arm in [`find`].

use std::fs::OpenOptions;

use cluster::{Backend, Engine, Remedy};
use futures_util::future::join_all;
use nemeses::{Capabilities, Fault, Lack};
use serde_json::{Value, json};

use crate::{backend, preflight};

/// The result of probing a backend or an SSH host.
pub struct BackendStatus {
    /// The name of the backend or of the machine.
    pub name: String,
    /// Whether a cluster can run there; nothing if somebody else must be asked.
    pub works: Option<bool>,
    /// What was found, in a sentence.
    pub found: String,
    /// What to change so that it works, or works better.
    pub remedies: Vec<Remedy>,
    /// What faults lack.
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

    /// A place where nothing can be done, and why.
    pub fn unusable(name: &str, why: String) -> BackendStatus {
        BackendStatus::new(name, false, why)
    }

    fn remedy(mut self, remedy: Remedy) -> BackendStatus {
        if !self.remedies.contains(&remedy) {
            self.remedies.push(remedy);
        }
        self
    }

    /// A place of which it was tried what can be done there.
    pub fn tried(name: &str, tried: &[cluster::Capability]) -> BackendStatus {
        let lacks: Vec<_> = tried
            .iter()
            .filter(|one| !one.works && !one.optional)
            .collect();
        let mut place = match lacks.first() {
            Some(lack) => BackendStatus::new(name, false, &lack.found),
            None => {
                let last = tried.last().filter(|last| !last.optional);
                BackendStatus::new(name, true, last.map_or("", |last| &last.found))
            }
        };
        place.can = preflight::of(tried);
        let mut failed = tried.iter().filter(|one| !one.works);
        if let Some(lack) = failed.find(|one| one.name == cluster::NODE_NETWORKS) {
            place.found += &format!("network faults need one host per node: {}", lack.found);
            place.remedies.extend(lack.remedy.clone());
        }
        let remedies = lacks.into_iter().filter_map(|lack| lack.remedy.clone());
        remedies.fold(place, BackendStatus::remedy)
    }

    /// Also tries the action of each fault on a usable backend.
    pub async fn with_actions(mut self, backend: &Backend) -> BackendStatus {
        let faults = nemeses::FAULTS.iter().filter(|_| self.works == Some(true));
        let (names, actions): (Vec<_>, Vec<_>) = faults
            .filter_map(|&fault| Some((fault.name(), fault.action(&preflight::defaults(fault))?)))
            .unzip();
        let reasons = names
            .into_iter()
            .zip(preflight::actions::unsupported(backend, &actions).await);
        self.refused = reasons
            .filter_map(|(name, reason)| Some((name, reason?)))
            .collect();
        self
    }

    /// Each fault, and why it cannot be done there.
    pub fn faults(&self) -> impl Iterator<Item = (&'static dyn Fault, Option<Lack>)> {
        nemeses::FAULTS.iter().map(|&fault| {
            let refused = nemeses::refuse(fault, &preflight::defaults(fault), &self.can);
            (
                fault,
                refused
                    .into_iter()
                    .next()
                    .map(|refused| refused.lack)
                    .or_else(|| {
                        let (_, reason) = self
                            .refused
                            .iter()
                            .find(|(name, _)| *name == fault.name())?;
                        Some(Lack {
                            reason: reason.clone(),
                            change: None,
                        })
                    }),
            )
        })
    }

    /// All of it for programs.
    pub fn json(&self) -> Value {
        let faults = self.faults().map(|(fault, lack)| match lack {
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

/// Looks at all backends. `local` is what was tried for nodes that are namespaces.
pub async fn find(local: &[cluster::Capability]) -> Vec<BackendStatus> {
    let places = backend::BACKENDS.iter().map(async |&name| match name {
        backend::LOCAL => {
            BackendStatus::tried(name, local)
                .with_actions(&Backend::Local)
                .await
        }
        backend::SSH => machines(),
        backend::VM => guests(),
        engine => containers(engine).await,
    });
    join_all(places).await
}

/// Tries a cluster of containers, if there is an image to make them of.
async fn containers(engine: &str) -> BackendStatus {
    if !is_installed(engine) {
        let package = if engine == "docker" {
            "docker.io"
        } else {
            engine
        };
        let install = Remedy::command("as root", format!("apt install {package}"));
        return BackendStatus::new(engine, false, "not installed").remedy(install);
    }
    let images = match cluster::images(engine, backend::IMAGES).await {
        Ok(images) => images,
        Err(error) => {
            let why = error.to_string();
            let remedy = match why.contains("permission denied") {
                true => Remedy::command(
                    "as root, and log in again",
                    format!("usermod -aG {engine} YOUR-NAME"),
                ),
                false => Remedy::command("as root", format!("systemctl start {engine}")),
            };
            return BackendStatus::new(engine, false, why).remedy(remedy);
        }
    };
    let Some(image) = images.into_iter().next() else {
        let build = format!("schism image build conclave --backend {engine}");
        let build = Remedy::command("build a system image", build);
        return BackendStatus::new(engine, false, "available, but no image has been built")
            .remedy(build);
    };
    let backend = Backend::Containers(Engine {
        command: engine.to_owned(),
        image: image.clone(),
    });
    let tried = cluster::try_out(backend.clone(), None);
    match tried.await {
        Ok(found) => {
            let mut place = BackendStatus::new(engine, true, format!("{found}, using {image}"));
            // Containers have the clock of this machine.
            place.can = preflight::of(&[]);
            place.with_actions(&backend).await
        }
        Err(error) => BackendStatus::new(engine, false, format!("{image}: {error}")),
    }
}

/// Virtual machines that schism starts.
fn guests() -> BackendStatus {
    const QEMU: &str = "qemu-system-x86_64";
    if !is_installed(QEMU) {
        let install = Remedy::command("as root", "apt install qemu-system-x86");
        return BackendStatus::new(backend::VM, false, "QEMU is not installed").remedy(install);
    }
    let kvm = OpenOptions::new().read(true).write(true).open("/dev/kvm");
    let found = match kvm {
        Ok(_) => "QEMU and /dev/kvm are available".to_owned(),
        Err(error) => format!("QEMU is installed, but slow without KVM: /dev/kvm: {error}"),
    };
    let build = "schism image build conclave --backend vm";
    // Starting some takes longer than anybody waits here.
    BackendStatus::new(backend::VM, None, found)
        .remedy(Remedy::command("build a system image once", build))
}

/// Machines that exist, of which none was named.
fn machines() -> BackendStatus {
    if cfg!(feature = "ssh") {
        let ask = Remedy::command("check the hosts", "schism doctor --machines machines.toml");
        return BackendStatus::new(backend::SSH, None, "depends on the remote hosts").remedy(ask);
    }
    let build = "cargo build --release --features ssh";
    BackendStatus::new(backend::SSH, false, "schism was built without ssh")
        .remedy(Remedy::command("rebuild schism", build))
}

/// Whether there is such a program where programs are looked for.
fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
}
