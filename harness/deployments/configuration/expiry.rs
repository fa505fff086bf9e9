//! Finds certificates that have expired, or soon will. The copy has generated ones, so no run shows that.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use chrono::{DateTime, TimeDelta, Utc};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use x509_cert::Certificate;
use x509_cert::der::Decode as _;

use super::member::Configured;
use super::products::product_of;
use super::{Defect, Note, NoteKind, Sources};

const SOON: TimeDelta = TimeDelta::days(30);
/// A larger file is a system's bundle of authorities, in which an expired one does no harm.
const CHAIN_BYTES_MAX: u64 = 32 << 10;
/// The endings of the keys that name a certificate, an authority or a store, in lower case and without `-` and `_`.
const KEY_ENDINGS: &[&str] = &["certfile", "cafile", "cert", "store.location"];

pub(super) fn warnings(sources: &Sources, members: &[Configured], now: DateTime<Utc>) -> Vec<Note> {
    let mut certificates = Vec::new();
    // The paths of a container or another host mean nothing here.
    let of_files = members.iter().filter(|member| !member.host.is_known());
    for (program, setting) in of_files.flat_map(|member| {
        member
            .settings
            .iter()
            .map(|setting| (member.program, setting))
    }) {
        let key = product_of(program).shown_key(&setting.key);
        let plain_key = key.to_lowercase().replace(['-', '_'], "");
        if KEY_ENDINGS.iter().any(|end| plain_key.ends_with(end))
            && let (Some(path), Some(place)) = (sources.named_file(setting), &setting.place)
        {
            certificates.push((
                path,
                format!("of {key} ({place})"),
                NoteKind::Defect(Defect::ExpiredCertificate),
            ));
        }
    }
    // No setting names the certificate of a proxy in front of the servers, so it may or may not be in use.
    for path in sources.certificates() {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        certificates.push((path.clone(), format!("in {name}"), NoteKind::Unresolved));
    }
    let mut seen = BTreeSet::new();
    let mut notes = Vec::new();
    for (path, which, kind_if_expired) in certificates {
        if seen.insert(path.canonicalize().ok())
            && let Some(expiry) = expiry_of(&path).filter(|&expiry| expiry < now + SOON)
        {
            let (verb, kind) = if expiry < now {
                ("expired", kind_if_expired)
            } else {
                ("expires", NoteKind::Warning)
            };
            let text = format!(
                "The certificate {which} {verb} on {}. Renew it: connections that are open go on, but no new one succeeds after that.",
                expiry.format("%Y-%m-%d")
            );
            notes.push(Note::new(kind, text));
        }
    }
    notes
}

/// The end of the validity of a PEM file's first certificate.
fn expiry_of(path: &Path) -> Option<DateTime<Utc>> {
    let metadata = fs::metadata(path).ok()?;
    if !metadata.is_file() || metadata.len() > CHAIN_BYTES_MAX {
        return None;
    }
    let certificate = Certificate::from_der(&CertificateDer::from_pem_file(path).ok()?).ok()?;
    let expiry = certificate.tbs_certificate().validity().not_after;
    Some(DateTime::UNIX_EPOCH + expiry.to_unix_duration())
}
