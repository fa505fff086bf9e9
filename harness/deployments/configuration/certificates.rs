//! Certificates for a copy that uses TLS.
//!
//! A run has one private key, the secret `certificate-key`, from which each node and client issues
//! what it needs. Like every secret, the key is masked in the results, also inside a longer PEM
//! file. A binary key store would not be masked, so use the PEM files.

use super::definition::Definition;
use super::template;

const SCRIPT: &str = "certificates.sh";
/// A suite of TLS 1.2 that the generated key can use, and that HTTP/2 allows.
pub const CIPHER_SUITE: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";

/// Adds the secret and the script that the other functions need.
pub fn add_to(definition: &mut Definition) {
    // Every client gets every secret, so the name must not be `tls-key`, which asks a client for TLS.
    definition.set(
        &["secrets", "certificate-key"],
        "openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256",
    );
    definition.push("packages", "openssl");
    definition.add_file(SCRIPT, include_str!("certificates.sh"));
}

/// A line for a start script, before `isolate`. It writes `ca.pem`, `cert.pem`, `key.pem` (PKCS #8)
/// and `store.pem` (the key and the certificate) into `dir`, which must be outside `data`.
///
/// The certificate is valid for servers and clients, for every node's address and name, and for
/// `names`. The first of those is its common name; without `names` it has none.
pub fn write(dir: &str, names: &[&str]) -> String {
    let words = Vec::from_iter([dir].iter().chain(names).map(|word| template::word(word)));
    format!(
        "sh {{{{folder | quote}}}}/{SCRIPT} {} || exit\n",
        words.join(" ")
    )
}

/// A `client` or `status` command that gets PEM texts in `TLS_CA`, `TLS_CERT` and `TLS_KEY`.
pub fn client(command: &str) -> String {
    format!("sh {SCRIPT} --exec {command}")
}
