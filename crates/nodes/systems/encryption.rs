//! Encrypts the withheld values that have no original file to be read from again, such as an argument.
//!
//! A plan or a definition with such a value still runs for the user who made it, and tells others
//! nothing. The key is in the user's state directory, which no result includes.

use std::borrow::Cow;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use params::encrypted::{PATTERN, PREFIX};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};

use crate::withheld;

/// The variable that takes the place of the key's file, as in a CI job.
pub const KEY_VARIABLE: &str = "SCHISM_KEY";

static KEY: OnceLock<Key> = OnceLock::new();

/// A value was encrypted with another key, or has been edited.
#[derive(Debug, thiserror::Error)]
#[error(
    "a value was encrypted on another host or by another user: write the value in its place, or set {KEY_VARIABLE} to their key, which is in schism/key below their $XDG_STATE_HOME or ~/.local/state"
)]
pub struct OtherKey;

struct Key {
    /// The content of its file.
    text: String,
    is_stored: bool,
    id: String,
    for_nonces: hmac::Key,
    cipher: LessSafeKey,
}

impl Key {
    fn derive(text: String, is_stored: bool) -> Key {
        let root = hmac::Key::new(hmac::HMAC_SHA256, text.trim().as_bytes());
        let part = |purpose: &str| hmac::sign(&root, purpose.as_bytes());
        let id = part("id");
        let cipher = UnboundKey::new(&CHACHA20_POLY1305, part("cipher").as_ref());
        Key {
            text,
            is_stored,
            id: hex::encode(&id.as_ref()[..4]),
            for_nonces: hmac::Key::new(hmac::HMAC_SHA256, part("nonces").as_ref()),
            cipher: LessSafeKey::new(cipher.expect("a digest has the length of a key")),
        }
    }

    /// The nonce is derived from the content, so that results can be compared without the key.
    fn seal(&self, mut content: Vec<u8>) -> String {
        let digest = hmac::sign(&self.for_nonces, &content);
        let nonce = *digest.as_ref().first_chunk().expect("a digest is longer");
        self.cipher
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::empty(),
                &mut content,
            )
            .expect("a value is shorter than 256 GiB");
        let data = URL_SAFE_NO_PAD.encode([&nonce[..], &content].concat());
        format!("{PREFIX}{}:{data}", self.id)
    }

    fn open(&self, data: &str) -> Option<Vec<u8>> {
        let mut bytes = URL_SAFE_NO_PAD.decode(data).ok()?;
        let (nonce, content) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let content = self.cipher.open_in_place(nonce, Aad::empty(), content);
        Some(content.ok()?.to_vec())
    }
}

/// The file with this user's key.
pub fn key_path() -> PathBuf {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let home = || {
        std::env::home_dir()
            .unwrap_or_default()
            .join(".local/state")
    };
    let state = state.filter(|path| path.is_absolute()).unwrap_or_else(home);
    state.join("schism/key")
}

/// Reads a key, or stores a new one. Of two commands that do so at once, both get the first one's.
fn read_or_store(path: &Path, new: &str) -> io::Result<String> {
    if !path.exists() {
        let dir = path.parent().unwrap_or(path);
        fs::create_dir_all(dir)?;
        let mut file = tempfile::NamedTempFile::new_in(dir)?;
        file.write_all(new.as_bytes())?;
        drop(file.persist_noclobber(path));
    }
    let text = fs::read_to_string(path)?;
    // Anyone could guess the key in a truncated file.
    if text.trim().len() < new.trim().len() {
        return Err(io::ErrorKind::InvalidData.into());
    }
    Ok(text)
}

/// A user without a writable home directory gets a key that lasts as long as the command.
fn key() -> &'static Key {
    KEY.get_or_init(|| {
        // A job's variable is empty if its secret is not set.
        if let Ok(text) = std::env::var(KEY_VARIABLE)
            && !text.trim().is_empty()
        {
            return Key::derive(text, true);
        }
        let mut bytes = [0; 32];
        let filled = SystemRandom::new().fill(&mut bytes);
        filled.expect("the kernel has random numbers");
        let new = URL_SAFE_NO_PAD.encode(bytes) + "\n";
        match read_or_store(&key_path(), &new) {
            Ok(text) => Key::derive(text, true),
            Err(_) => Key::derive(new, false),
        }
    })
}

/// Whether a later command can decrypt what this one encrypts.
pub fn is_key_stored() -> bool {
    key().is_stored
}

/// The cause and the remedy, for a message.
pub fn why_key_is_not_stored() -> String {
    format!(
        "their key cannot be kept in {}: set XDG_STATE_HOME to a writable directory, or {KEY_VARIABLE} to a long random text",
        key_path().display()
    )
}

/// The key itself, for the guest of an exact run.
pub fn reveal_key() -> &'static str {
    &key().text
}

/// Takes the result of [`reveal_key`] in place of this user's key. It must precede any other call.
pub fn use_key(text: String) {
    KEY.get_or_init(|| Key::derive(text, false));
}

/// Encrypts a text, together with the texts to mask wherever it is used. This process masks them too.
pub fn encrypt(text: &str, masked: &[String]) -> String {
    withheld::mask_everywhere(masked);
    key().seal(serde_json::to_vec(&(text, masked)).expect("strings are valid JSON"))
}

/// Replaces the encrypted values in a text, and masks them in this process from now on.
///
/// # Errors
/// [`OtherKey`].
pub fn decrypt(text: &str) -> Result<Cow<'_, str>, OtherKey> {
    if !text.contains(PREFIX) {
        return Ok(text.into());
    }
    let mut plain = String::new();
    let mut end = 0;
    for found in PATTERN.captures_iter(text) {
        let content = key().open(&found[2]).ok_or(OtherKey)?;
        let (value, masked): (String, Vec<String>) =
            serde_json::from_slice(&content).map_err(|_| OtherKey)?;
        withheld::mask_everywhere(&masked);
        plain += &text[end..found.get_match().start()];
        plain += &value;
        end = found.get_match().end();
    }
    Ok((plain + &text[end..]).into())
}

/// Like [`decrypt`], but with another key the text stays as it is. Readers can therefore load and check
/// a definition that they cannot run.
pub(crate) fn decrypt_if_possible(text: &str) -> Cow<'_, str> {
    decrypt(text).unwrap_or(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_key_opens_a_value() {
        let [own, other] = ["own", "other"].map(|text| Key::derive(text.to_owned(), true));
        let sealed = own.seal(b"4829".to_vec());
        assert_eq!(sealed, own.seal(b"4829".to_vec()));
        assert_ne!(sealed, own.seal(b"4828".to_vec()));
        let data = &PATTERN.captures(&sealed).unwrap()[2];
        assert_eq!(own.open(data).unwrap(), b"4829");
        assert_eq!(other.open(data), None);
        assert_eq!(own.open(&data[1..]), None);
    }

    #[test]
    fn a_stored_key_is_private_and_never_replaced() {
        use std::os::unix::fs::PermissionsExt as _;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("schism/key");
        assert_eq!(read_or_store(&path, "first").unwrap(), "first");
        assert_eq!(read_or_store(&path, "other").unwrap(), "first");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0);
        fs::write(&path, "\n").unwrap();
        assert!(read_or_store(&path, "other").is_err());
    }
}
