//! The write behind a risk of an application, and the fix that suits its store.

use checkers::effects::{CHANGE, label};
use checkers::impact::ApplicationWork;
use deployments::configuration::Risk;
use serde::{Deserialize, Serialize};

/// The write behind a risk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Harm {
    pub risk: Risk,
    /// Such as `INSERT invoices`.
    pub write: String,
}

impl Harm {
    pub fn all_of(work: &ApplicationWork<'_>) -> Vec<Harm> {
        let stale = work
            .overwrites
            .iter()
            .map(|it| (Risk::StaleWrite, it.stale));
        let repeated = work
            .repeated
            .iter()
            .flatten()
            .map(|[_, again]| (Risk::DoneTwice, *again));
        let mut all = Vec::new();
        for (risk, unit) in stale
            .chain(repeated)
            .filter(|(_, unit)| unit.event.f() == CHANGE)
        {
            let harm = Harm {
                risk,
                write: label(unit.event),
            };
            if !all.contains(&harm) {
                all.push(harm);
            }
        }
        all
    }

    pub fn object(&self) -> &str {
        self.write.split_once(' ').unwrap_or_default().1
    }

    /// `is_shared` says that the copies share the work, as the workers of a queue do.
    pub fn fix(&self, is_shared: bool) -> String {
        let (verb, object) = self.write.split_once(' ').unwrap_or_default();
        let is_route = object.starts_with('/');
        let fix = match (self.risk, verb) {
            (Risk::DoneTwice, "POST") => format!(
                "Send {} with an Idempotency-Key that names the unit, and not the attempt",
                self.write
            ),
            (Risk::DoneTwice, "INSERT") => format!(
                "Give {object} a unique key that names the unit, and ignore a conflict with it"
            ),
            (Risk::DoneTwice, "UPDATE") => format!(
                "Make {} conditional on the state that the job has read",
                self.write
            ),
            (Risk::DoneTwice, "WRITE" | "APPEND") => format!(
                "Create a file that is named after the unit, with O_EXCL, in place of {}",
                self.write
            ),
            (Risk::DoneTwice, "create") => format!(
                "Name each of the {object} after its unit, so that the store refuses a second one"
            ),
            (Risk::DoneTwice, _) => format!(
                "Record the unit in the same script or transaction as {}, and skip one that is recorded",
                self.write
            ),
            (_, "UPDATE" | "DELETE") if !is_route => format!(
                "Add a fencing token to {}, as in `... AND token <= $1`: schism docs fencing",
                self.write
            ),
            (_, "WRITE" | "REMOVE") => format!(
                "A file cannot check a token, so put that into the name of {object}, and let readers take the highest: schism docs fencing"
            ),
            (_, "setData" | "update" | "patch" | "delete") => format!(
                "Pass the version that was read to {}: schism docs fencing",
                self.write
            ),
            (_, "PUT" | "PATCH" | "DELETE") => format!(
                "Make {} conditional, with If-Match in an API, or in etcd with a Txn that compares the lock's revision: schism docs fencing",
                self.write
            ),
            _ => format!(
                "Compare the lock's token in the script that does {}: schism docs fencing",
                self.write
            ),
        };
        if is_shared && self.risk == Risk::DoneTwice {
            return format!(
                "Job frameworks commonly document that a job may run twice, so its work must be idempotent. {fix}"
            );
        }
        fix
    }
}
