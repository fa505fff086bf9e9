//! Moves the keys of a workload, so that they do not meet those of another one.

use std::borrow::Cow;

use serde_json::Value;

/// How a workload's keys reach its clients.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct KeySpace {
    pub offset: i64,
    /// The name that precedes each text key.
    pub prefix: Option<&'static str>,
}

impl KeySpace {
    pub fn for_client(self, key: &Value) -> Cow<'_, Value> {
        match (key.as_i64(), key.as_str().zip(self.prefix)) {
            (Some(number), _) if self.offset != 0 => {
                Cow::Owned(number.wrapping_add(self.offset).into())
            }
            (_, Some((text, prefix))) => Cow::Owned(format!("{prefix}-{text}").into()),
            _ => Cow::Borrowed(key),
        }
    }

    /// A note for the result, if the keys are moved.
    pub fn describe(self, workload: &str) -> Option<String> {
        let texts = self
            .prefix
            .map(|it| format!(", and text keys after `{it}-`"));
        let (offset, texts) = (self.offset, texts.unwrap_or_default());
        (offset != 0).then(|| {
            format!("the clients of `{workload}` received integer keys plus {offset}{texts}")
        })
    }
}
