//! Finds secrets in text and files, also where they were escaped or encoded, and masks them.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use aho_corasick::AhoCorasick;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use regex::bytes::{Regex, RegexBuilder};

/// How much of a file is searched at once.
pub const READ_BYTES: usize = 1 << 20;
/// An upper bound on the factor by which a recognized escaping lengthens a secret.
const GROWTH_MAX: usize = 32;
/// A shorter text protects nothing, and is too common to mask.
const WORD_BYTES_MIN: usize = 4;
/// The encodings of a shorter text occur by chance.
const ENCODED_BYTES_MIN: usize = 8;
/// Programs shorten long values. For example, pytest prints twelve characters of each end.
const FRAGMENT_BYTES: usize = 10;
/// A fragment with one of these may be a part of any path, address or sentence.
const NOT_IN_FRAGMENT: &[u8] = b" ./:@,";

/// The masks of all secrets of this process, for [`excerpt`].
pub static MASKS: Mutex<Vec<Weak<Mask>>> = Mutex::new(Vec::new());

/// The first `chars_max` characters of a program's output. It is masked first, with every secret of
/// this process, because a part of a secret cannot be recognized later.
pub fn excerpt(text: &str, chars_max: usize) -> String {
    let cut = text.char_indices().nth(chars_max);
    let end = cut.map_or(text.len(), |(end, _)| end);
    let mut text = text.as_bytes().to_vec();
    mask_before_cut(&mut text, end);
    String::from_utf8_lossy(&text[..end]).into_owned()
}

/// Masks the secrets of this process that begin before `cut`, so that either side can be dropped.
pub fn mask_before_cut(text: &mut [u8], cut: usize) {
    let masks = MASKS.lock().unwrap_or_else(PoisonError::into_inner).clone();
    if let Some(mask) = Mask::union(masks.iter().filter_map(Weak::upgrade)) {
        mask.mask_beginning(text, cut);
    }
}

/// Matches every recognized encoding of a set of secrets.
#[derive(Clone)]
pub struct Mask {
    searchers: Vec<Arc<Searcher>>,
    /// An upper bound on the length of a match.
    longest: usize,
}

/// One pattern for hundreds of secrets would be too large for a DFA, and take minutes for a megabyte.
/// Each form therefore has its own, which runs only on a text that has the form's anchor.
struct Searcher {
    forms: Vec<Form>,
    /// The anchor of each form, in the same order.
    anchors: AhoCorasick,
    fragments: AhoCorasick,
}

impl Searcher {
    /// The ranges of the matches, which may overlap.
    fn find(&self, text: &[u8]) -> Vec<Range<usize>> {
        let fragments = self.fragments.find_overlapping_iter(text);
        let mut ranges = Vec::from_iter(fragments.map(|found| found.range()));
        let mut searched = BTreeSet::new();
        for anchor in self.anchors.find_overlapping_iter(text) {
            if searched.insert(anchor.pattern()) {
                let pattern = self.forms[anchor.pattern().as_usize()].pattern();
                ranges.extend(pattern.find_iter(text).map(|found| found.range()));
            }
        }
        ranges
    }
}

/// A secret in one encoding, which may also be escaped.
struct Form {
    text: String,
    is_whole_word: bool,
    pattern: OnceLock<Regex>,
}

impl Form {
    fn new(text: String) -> Form {
        Form {
            text,
            is_whole_word: false,
            pattern: OnceLock::new(),
        }
    }

    /// Its longest run of letters and digits, which no escaping changes.
    fn anchor(&self) -> &str {
        let runs = self.text.split(|c: char| !c.is_ascii_alphanumeric());
        runs.max_by_key(|run| run.len()).unwrap_or_default()
    }

    fn pattern(&self) -> &Regex {
        self.pattern.get_or_init(|| {
            let mut pattern = String::from_iter(self.text.chars().map(escaped_char_pattern));
            if self.is_whole_word {
                pattern = format!(r"\b{{start-half}}{pattern}\b{{end-half}}");
            }
            let mut builder = RegexBuilder::new(&pattern);
            let pattern = builder.unicode(false).size_limit(usize::MAX).build();
            pattern.expect("every character is escaped")
        })
    }
}

impl Mask {
    /// Compiles the mask; `None` if there are no secrets.
    pub fn new<'a>(secrets: impl Iterator<Item = &'a str>) -> Option<Mask> {
        let secrets = secrets.filter(|secret| !secret.is_empty());
        let forms = secrets.flat_map(encoded_forms).map(Form::new);
        Mask::of_forms(forms.collect(), &[])
    }

    /// Like [`Mask::new`], for texts that may be short. A short one is matched only as a whole word
    /// and in no encoding, because it would otherwise match much unrelated text. Of a long one,
    /// fragments are matched too.
    pub fn of_words<'a>(texts: impl Iterator<Item = &'a str>) -> Option<Mask> {
        let mut forms = Vec::new();
        let mut fragments = Vec::new();
        for text in texts.filter(|text| text.len() >= WORD_BYTES_MIN) {
            if text.len() < ENCODED_BYTES_MIN {
                forms.push(Form {
                    is_whole_word: true,
                    ..Form::new(text.to_owned())
                });
            } else {
                forms.extend(encoded_forms(text).into_iter().map(Form::new));
                fragments.extend(text.as_bytes().windows(FRAGMENT_BYTES));
            }
        }
        fragments.retain(|bytes| {
            bytes.iter().all(|byte| !NOT_IN_FRAGMENT.contains(byte))
                && str::from_utf8(bytes).is_ok()
        });
        Mask::of_forms(forms, &fragments)
    }

    fn of_forms(forms: Vec<Form>, fragments: &[&[u8]]) -> Option<Mask> {
        const FITS: &str = "the secrets are shorter than 200 MB";
        let longest = forms.iter().map(|form| form.text.len()).max()? * GROWTH_MAX;
        let searcher = Searcher {
            anchors: AhoCorasick::new(forms.iter().map(Form::anchor)).expect(FITS),
            fragments: AhoCorasick::new(fragments).expect(FITS),
            forms,
        };
        Some(Mask {
            searchers: vec![Arc::new(searcher)],
            longest,
        })
    }

    /// Matches what any of these masks does. One after another they would not, because a masked fragment of one
    /// secret may be a part of another, whose rest would then stay.
    pub fn union(masks: impl Iterator<Item = Arc<Mask>>) -> Option<Mask> {
        let masks = Vec::from_iter(masks);
        Some(Mask {
            longest: masks.iter().map(|mask| mask.longest).max()?,
            searchers: masks
                .iter()
                .flat_map(|mask| mask.searchers.clone())
                .collect(),
        })
    }

    fn find(&self, text: &[u8]) -> Vec<Range<usize>> {
        self.searchers
            .iter()
            .flat_map(|searcher| searcher.find(text))
            .collect()
    }

    /// Replaces every byte of each match with an asterisk.
    pub fn mask_text(&self, text: &str) -> String {
        let mut bytes = text.as_bytes().to_vec();
        self.mask_beginning(&mut bytes, text.len());
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Masks every secret that begins before `end`, in place.
    pub fn mask_beginning(&self, text: &mut [u8], end: usize) {
        let searched = text.len().min(end + self.longest);
        for range in self.find(&text[..searched]) {
            text[range].fill(b'*');
        }
    }

    /// Masks a file without changing its length.
    pub fn mask_file(&self, path: &Path) -> io::Result<()> {
        let file = File::open(path)?;
        let mut writable = None;
        let (mut buffer, mut from) = (vec![0; READ_BYTES.max(2 * self.longest)], 0);
        loop {
            let mut read = 0;
            while read < buffer.len() {
                match file.read_at(&mut buffer[read..], from + read as u64)? {
                    0 => break,
                    more => read += more,
                }
            }
            // A secret may span two reads, so the next read repeats the end of this one.
            let is_last = read < buffer.len();
            let end = if is_last { read } else { read - self.longest };
            let mut found = self.find(&buffer[..read]);
            found.retain(|range| range.start < end);
            if !found.is_empty() {
                for range in found {
                    buffer[range].fill(b'*');
                }
                let file = match &mut writable {
                    Some(file) => file,
                    none => none.insert(open_unshared_for_writing(path)?),
                };
                file.write_all_at(&buffer[..read], from)?;
            }
            if is_last {
                return Ok(());
            }
            from += end as u64;
        }
    }
}

/// Opens a file for writing. A read-only or hard-linked file is first replaced by a copy, because
/// the other links may be the user's files.
fn open_unshared_for_writing(path: &Path) -> io::Result<File> {
    let metadata = fs::metadata(path)?;
    if metadata.nlink() == 1 && !metadata.permissions().readonly() {
        return File::options().write(true).open(path);
    }
    let mut copy = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(path))?;
    io::copy(&mut File::open(path)?, &mut copy)?;
    copy.as_file().set_permissions(metadata.permissions())?;
    Ok(copy.persist(path)?)
}

/// A secret's encodings: verbatim, hexadecimal, and Base64 at each of its three alignments.
fn encoded_forms(secret: &str) -> Vec<String> {
    let hex = hex::encode(secret);
    let mut forms = vec![secret.to_owned(), hex.to_uppercase(), hex];
    for before in 0..3 {
        let shifted = [&vec![0; before], secret.as_bytes()].concat();
        // The characters at the ends also depend on the neighboring bytes.
        let own = (before * 8).div_ceil(6)..shifted.len() * 8 / 6;
        forms.extend(
            [STANDARD_NO_PAD, URL_SAFE_NO_PAD]
                .map(|engine| engine.encode(&shifted)[own.clone()].to_owned()),
        );
    }
    forms.dedup();
    forms
}

/// A pattern that matches a character verbatim or escaped, also repeatedly, for URLs, JSON, HTML,
/// SQL, shells or programming languages. ASCII letters and digits are never escaped.
fn escaped_char_pattern(c: char) -> String {
    const BACKSLASHES: &str = r"\\{1,8}";
    if c.is_ascii_alphanumeric() {
        return c.to_string();
    }
    let each_byte =
        |spell: &dyn Fn(u8) -> String| c.to_string().bytes().map(spell).collect::<String>();
    let (code, literal) = (u32::from(c), each_byte(&|byte| format!(r"\x{byte:02x}")));
    let mut units = [0; 2];
    let utf16 = c
        .encode_utf16(&mut units)
        .iter()
        .map(|unit| format!("{BACKSLASHES}u{unit:04x}"));
    let escapes = [
        each_byte(&|byte| format!("%(?:25){{0,2}}{byte:02x}")),
        each_byte(&|byte| format!("{BACKSLASHES}(?:x{byte:02x}|{byte:03o})")),
        utf16.collect(),
        format!(r"{BACKSLASHES}(?:x{code:02x}|u{code:08x}|u\{{{code:x}\}})"),
        format!("&#0{{0,3}}{code};|&#x0{{0,3}}{code:x};"),
    ];
    let mut pattern = format!("(?:(?i:{})", escapes.join("|"));
    let _ = match c {
        // Match only powers of two: an extra backslash escapes the next character, such as a
        // closing quote.
        '\\' => return pattern + r"|\\{8}|\\{4}|\\{2}|\\)",
        '\n' => write!(pattern, "|{BACKSLASHES}n"),
        '\r' => write!(pattern, "|{BACKSLASHES}r"),
        '\t' => write!(pattern, "|{BACKSLASHES}t"),
        ' ' => write!(pattern, r"|\+"),
        '&' => write!(pattern, "|&amp;"),
        '<' => write!(pattern, "|&lt;"),
        '>' => write!(pattern, "|&gt;"),
        '"' => write!(pattern, "|&quot;"),
        '\'' => write!(pattern, r#"|&apos;|'\\{{1,4}}''|'\\?"'\\?"'|''"#),
        _ => Ok(()),
    };
    format!(r"{pattern}|\\{{0,8}}{literal})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_secrets_are_masked_and_substrings_are_not() {
        let mask = Mask::new([r"leader/4 \ä&'x", "plainword"].into_iter()).unwrap();
        for form in [
            r"leader/4 \ä&'x",
            "leader/4%20%5C%C3%A4%26%27x",
            "leader%252f4+%255c%25c3%25a4%2526%2527x",
            r"leader\/4 \\\u00e4\u0026'x",
            r"leader/4 \\\\\\xc3\\xa4&\\'x",
            r"leader/4 \ä&amp;&#39;x",
            r#"leader/4 \ä&'"'"'x"#,
            "706c61696e776f7264",
        ] {
            assert_eq!(
                mask.mask_text(&format!("<{form}>")),
                format!("<{}>", "*".repeat(form.len())),
                "{form}"
            );
        }
        let history = r#"{"f":"leader","key":"leader/4"}"#;
        assert_eq!(mask.mask_text(history), history);
    }

    #[test]
    fn a_shortened_value_is_masked_and_a_similar_path_is_not() {
        let texts = ["0123456789abcdefghijklmnopqrstuvwxyz", "/var/lib/app/data"];
        let mask = Mask::of_words(texts.into_iter()).unwrap();
        assert_eq!(
            mask.mask_text("'0123456789ab...nopqrstuvwxyz' in /var/lib/app/log"),
            "'************...*************' in /var/lib/app/log"
        );
    }

    #[test]
    fn a_secret_needs_no_letter_and_may_begin_with_another() {
        let mask = Mask::new(["!$?#!$?#", "plainword", "plainword-2"].into_iter()).unwrap();
        assert_eq!(
            mask.mask_text("a !$?%23!$?# plainword-2"),
            "a ********** ***********"
        );
    }

    #[test]
    fn masking_leaves_other_hard_links_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let [own, linked] = ["own", "linked"].map(|name| dir.path().join(name));
        fs::write(&own, "key = plainword").unwrap();
        fs::hard_link(&own, &linked).unwrap();
        Mask::new(["plainword"].into_iter())
            .unwrap()
            .mask_file(&linked)
            .unwrap();
        assert_eq!(fs::read_to_string(own).unwrap(), "key = plainword");
        assert_eq!(fs::read_to_string(linked).unwrap(), "key = *********");
    }
}
