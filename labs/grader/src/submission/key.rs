//! The course key: a secret file of the grading staff, from which seeds and signatures are derived.
//!
//! The key has two uses:
//!
//! - It makes seeds *hidden*. They are derived from the key and the submission, so students cannot predict
//!   them or write code for them, and the same submission always gets the same seeds.
//! - It *signs* results, so an audit detects any change that was made without the key.

use std::fs::OpenOptions;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use blake3::Hasher;

/// Minimum length, in characters, of the secret in the course's key file. The grader uses that secret to sign
/// results and to derive test seeds.
const SECRET_MIN: usize = 32;

/// The way in which each submission gets its base seed, from which the random seeds of its tests are derived.
#[derive(Clone)]
pub enum Seeds {
    /// All submissions use this base seed, which students may know.
    Open(u64),
    /// Each submission gets its own base seed, which is derived from the instructor's secret key.
    Hidden(Key),
}

/// The course's secret key, which derives hidden seeds and signs results.
#[derive(Clone)]
pub struct Key {
    seed_key: [u8; 32],
    signing_key: [u8; 32],
}

impl Seeds {
    /// Returns the base seed, from which all test seeds are derived, for the submission whose source files
    /// have the hash `source`.
    pub fn base(&self, source: &str) -> u64 {
        match self {
            Seeds::Open(base) => *base,
            Seeds::Hidden(key) => {
                let hash = blake3::keyed_hash(&key.seed_key, source.as_bytes());
                let [a, b, c, d, ..] = *hash.as_bytes();
                // Base seeds have 32 bits. Setting the highest bit keeps them different from 1, the students'
                // default.
                u64::from(u32::from_le_bytes([a, b, c, d]) | 1 << 31)
            }
        }
    }

    /// Returns one signature over all strings in `parts`, made with the course's secret key, or an empty
    /// string if there is no key.
    pub fn sign(&self, parts: &[&str]) -> String {
        let Seeds::Hidden(key) = self else { return String::new() };
        let mut hasher = Hasher::new_keyed(&key.signing_key);
        for part in parts {
            hasher.update(&(part.len() as u64).to_le_bytes()).update(part.as_bytes());
        }
        hasher.finalize().to_hex()[..32].to_owned()
    }
}

impl Key {
    /// Derives a key from the secret `text`.
    ///
    /// # Errors
    /// The secret is too short.
    pub fn new(text: &str) -> Result<Key> {
        let secret = text.trim();
        ensure!(
            secret.len() >= SECRET_MIN,
            "a key must have at least {SECRET_MIN} characters: create one with `grader key FILE`"
        );
        let derive =
            |purpose: &str| blake3::derive_key(&format!("tinykv grader 1, {purpose}"), secret.as_bytes());
        Ok(Key { seed_key: derive("seeds"), signing_key: derive("seals") })
    }

    /// Returns a text that identifies this key, and reveals nothing about it.
    pub fn id(&self) -> String {
        blake3::keyed_hash(&self.signing_key, b"id").to_hex()[..16].to_owned()
    }

    /// Reads the course's secret key from `file`. The grader uses it to sign results and to derive test
    /// seeds.
    ///
    /// # Errors
    /// The file cannot be read, or does not contain a valid key.
    pub fn read(file: &Path) -> Result<Key> {
        let text = std::fs::read_to_string(file).with_context(|| {
            format!("cannot read the key file {}: create one with `grader key FILE`", file.display())
        })?;
        Key::new(&text)
            .with_context(|| format!("{} does not contain a valid key for signing results", file.display()))
    }

    /// Generates a key, and writes it to a new file that only its owner can read.
    ///
    /// # Errors
    /// The file already exists. Overwriting it would make it impossible to audit the results that its key has
    /// signed.
    pub fn make(file: &Path) -> Result<()> {
        let secret = format!("{}\n", random().context("cannot get random bytes from the operating system")?);
        OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(file)
            .and_then(|mut key_file| key_file.write_all(secret.as_bytes()))
            .with_context(|| format!("cannot create {}", file.display()))
    }
}

/// Returns 64 cryptographically random hexadecimal digits.
///
/// # Errors
/// The operating system's random number generator is not available.
pub fn random() -> std::io::Result<String> {
    let mut bytes = [0; 32];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(blake3::Hash::from_bytes(bytes).to_hex().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn seeds_are_derived_from_the_key_and_the_source() {
        let (seeds, other_seeds) = (Key::new(SECRET).unwrap(), Key::new(&SECRET.replace('0', "1")).unwrap());
        let (seeds, other_seeds) = (Seeds::Hidden(seeds), Seeds::Hidden(other_seeds));
        assert_eq!(seeds.base("alice"), seeds.base("alice"));
        assert_ne!(seeds.base("alice"), seeds.base("alicf"));
        assert_ne!(seeds.base("alice"), other_seeds.base("alice"));
        for source in 0..1000 {
            let base = seeds.base(&source.to_string());
            assert!((1 << 31..1 << 32).contains(&base), "{base} could be one that is known");
        }
        assert_eq!(Seeds::Open(7).base("alice"), 7);
    }

    #[test]
    fn signature_depends_on_field_boundaries() {
        let key = Seeds::Hidden(Key::new(SECRET).unwrap());
        assert_ne!(key.sign(&["ab", "c"]), key.sign(&["a", "bc"]));
        assert_eq!(key.sign(&["ab", "c"]).len(), 32);
        assert_eq!(Seeds::Open(1).sign(&["ab"]), "");
    }

    #[test]
    fn key_file_is_owner_only_and_never_overwritten() {
        use std::os::unix::fs::PermissionsExt as _;
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("course.key");
        Key::make(&file).unwrap();
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        Key::read(&file).unwrap();
        assert!(Key::make(&file).is_err(), "an old key is never lost");
        assert!(Key::new("secret").is_err());
    }
}
