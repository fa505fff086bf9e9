//! TLS for built-in clients, configured by the PEM texts in `TLS_CA`, `TLS_CERT` and `TLS_KEY`.
//!
//! A server's certificate must be signed by the authority. Its name is not checked: clients connect
//! to the addresses of hosts and pods, which certificates rarely list.

use std::sync::{Arc, LazyLock};

use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    self, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};

/// Why the TLS settings are unusable.
#[derive(Debug, thiserror::Error)]
pub(super) enum TlsError {
    #[error("`tls-cert` and `tls-key` need each other, and `tls-ca`")]
    IncompleteIdentity,
    #[error("`{setting}` must print a certificate in PEM format")]
    NoCertificate {
        setting: &'static str,
        /// `None` if the text is valid PEM without a certificate.
        source: Option<pem::Error>,
    },
    #[error("`tls-key` must print an unencrypted key in PEM format")]
    NoKey(#[source] pem::Error),
    #[error("`tls-ca`: {0}")]
    Authority(rustls::Error),
    #[error("`tls-cert` and `tls-key`: {0}")]
    Identity(rustls::Error),
    #[error(transparent)]
    ProtocolVersions(rustls::Error),
}

/// The connector that the environment asks for, if any, or why it is unusable.
pub(super) static FROM_ENVIRONMENT: LazyLock<Result<Option<TlsConnector>, TlsError>> =
    LazyLock::new(|| {
        let [ca, cert, key] =
            ["TLS_CA", "TLS_CERT", "TLS_KEY"].map(|name| std::env::var(name).ok());
        let identity = match (cert, key) {
            (Some(cert), Some(key)) if ca.is_some() => Some((cert, key)),
            (None, None) => None,
            _ => return Err(TlsError::IncompleteIdentity),
        };
        ca.map(|ca| connector(&ca, identity)).transpose()
    });

fn certificates(
    setting: &'static str,
    pem: &str,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match all {
        Ok(all) if !all.is_empty() => Ok(all),
        other => Err(TlsError::NoCertificate {
            setting,
            source: other.err(),
        }),
    }
}

fn connector(ca: &str, identity: Option<(String, String)>) -> Result<TlsConnector, TlsError> {
    #[expect(
        deprecated,
        reason = "the post-quantum provider takes minutes to build"
    )]
    let (provider, mut roots) = (crypto::ring::default_provider(), RootCertStore::empty());
    for authority in certificates("tls-ca", ca)? {
        roots.add(authority).map_err(TlsError::Authority)?;
    }
    let algorithms = provider.signature_verification_algorithms;
    let config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .map_err(TlsError::ProtocolVersions)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(SignedByAuthority { roots, algorithms }));
    let config = match identity {
        None => config.with_no_client_auth(),
        Some((cert, key)) => {
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes());
            let key = key.map_err(TlsError::NoKey)?;
            let config = config.with_client_auth_cert(certificates("tls-cert", &cert)?, key);
            config.map_err(TlsError::Identity)?
        }
    };
    Ok(Arc::new(config).into())
}

#[derive(Debug)]
struct SignedByAuthority {
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for SignedByAuthority {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let (parsed, algorithms) = (certificate.try_into()?, self.algorithms.all);
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            algorithms,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
