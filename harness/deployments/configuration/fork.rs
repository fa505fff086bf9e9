//! Servers of other makers that read a product's files.

/// Its versions begin with its name, as in `valkey-9.1`.
#[derive(Debug, PartialEq, Eq)]
pub struct Fork {
    pub name: &'static str,
    pub program: &'static str,
    /// What a host that has no version is told to install.
    pub usual_version: &'static str,
}

pub static VALKEY: Fork = Fork {
    name: "valkey",
    program: "valkey-server",
    usual_version: "valkey-9",
};

impl Fork {
    pub fn is_on_path(&self) -> bool {
        which::which(self.program).is_ok()
    }
}
