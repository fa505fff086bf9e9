//! Reads the clients' credentials from Secrets in the tested namespace.

use anyhow::{Context as _, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster::kubectl::Kubectl;

use super::selection::PodSelection;

/// The name and value of each variable in `[kubernetes.secrets]`.
pub(super) async fn read(
    kubectl: &Kubectl,
    selection: &PodSelection,
    namespace: &str,
) -> anyhow::Result<Vec<(String, String)>> {
    let mut variables = Vec::new();
    for (variable, name, key) in selection.secret_keys() {
        let place = || format!("`{variable}` in `[kubernetes.secrets]`");
        let secret = kubectl.get(namespace, &["secret", name]).await;
        let data = secret.map_err(anyhow::Error::msg).with_context(place)?["data"].take();
        let Some(encoded) = data[key].as_str() else {
            let keys = data.as_object().into_iter().flat_map(|data| data.keys());
            let error = params::Error::unknown("key", key, keys.map(String::as_str));
            bail!("{}: the Secret {name}: {error}", place());
        };
        let bytes = STANDARD.decode(encoded).ok();
        let value = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        let value = value.with_context(|| format!("{}: {name}/{key} is not UTF-8", place()))?;
        let value = value.trim_end_matches(['\r', '\n']).to_owned();
        variables.push((variable.to_owned(), value));
    }
    Ok(variables)
}
