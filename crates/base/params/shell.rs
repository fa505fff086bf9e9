//! Quotes users' text for shell scripts, and for the commands that messages suggest.

/// Quotes text as one shell word. Only text in which no shell expands anything stays unquoted.
pub fn quote(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-./:,+@%".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Quotes each word, and joins them with spaces.
pub fn join(words: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    Vec::from_iter(words.into_iter().map(|word| quote(word.as_ref()))).join(" ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_plain_words_stay_unquoted() {
        let words = ["a/b-1.0", "", "it's", "{a,b}", "~", "A=1", "$x y"];
        let quoted = r"a/b-1.0 '' 'it'\''s' '{a,b}' '~' 'A=1' '$x y'";
        assert_eq!(super::join(words), quoted);
    }
}
