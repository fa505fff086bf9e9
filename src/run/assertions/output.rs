//! Joins the chunks of one output file, and the buffers that its writers have not flushed, into
//! records. Does no I/O. The C++ SDK never flushes, so its latest records are only in its buffer.

use serde_json::Value;

use super::records::take_records;

const RECORD_BYTES_MAX: usize = 16 << 20;

/// Its methods return assertions as [`take_records`] does.
#[derive(Default)]
pub(super) struct Output {
    generation: u64,
    length: u64,
    pending: Vec<u8>,
    /// Whether a buffer had the rest of `pending`.
    is_continued: bool,
}

impl Output {
    pub fn append(&mut self, generation: u64, bytes: &[u8]) -> Vec<Option<Value>> {
        if generation != self.generation {
            *self = Output {
                generation,
                ..Output::default()
            };
        }
        self.length += bytes.len() as u64;
        self.is_continued = false;
        // A process goes on at its old offset after a child has emptied the file.
        self.pending.extend(bytes.iter().filter(|&&byte| byte != 0));
        // Otherwise a long record would be parsed again for each of its chunks.
        let mut values = if bytes.contains(&b'}') || bytes.contains(&b'\n') {
            take_records(&mut self.pending)
        } else {
            Vec::new()
        };
        if self.pending.len() > RECORD_BYTES_MAX {
            self.pending.clear();
            values.push(None);
        }
        values
    }

    /// The assertions in buffers, each of which comes with the length that the file had then.
    pub fn look_ahead(&mut self, buffers: &[(u64, Vec<u8>)]) -> Vec<Option<Value>> {
        // Halves from different processes could form a record that neither has written.
        let has_one_writer = buffers.iter().filter(|it| it.0 == self.length).count() == 1;
        let mut values = Vec::new();
        for (length, bytes) in buffers {
            if has_one_writer && *length == self.length {
                let mut joined = [&self.pending[..], bytes].concat();
                values.extend(take_records(&mut joined));
                self.is_continued = joined.is_empty();
            } else {
                values.extend(
                    take_records(&mut bytes.clone())
                        .into_iter()
                        .filter(Option::is_some),
                );
            }
        }
        values
    }

    pub fn ends_inside_record(&self) -> bool {
        !self.pending.is_empty() && !self.is_continued
    }

    /// Stops waiting for the rest of the last line.
    pub fn end_line(&mut self) -> Vec<Option<Value>> {
        self.pending.push(b'\n');
        take_records(&mut self.pending)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: &[u8] = br#"{"antithesis_assert":{"message":"a","assert_type":"always","#;
    const REST: &[u8] = b"\"must_hit\":true,\"hit\":true,\"condition\":false}}\n";
    const LENGTH: u64 = START.len() as u64;

    #[test]
    fn a_buffer_completes_the_last_record_of_the_file() {
        let mut output = Output::default();
        assert!(output.append(1, START).is_empty());
        let found = output.look_ahead(&[(LENGTH, REST.to_vec())]);
        assert_eq!(found[0].as_ref().unwrap()["condition"], false);
        assert!(!output.ends_inside_record());
        assert_eq!(output.append(1, &[REST, START].concat()), found);
        assert!(output.ends_inside_record());
    }

    #[test]
    fn half_a_record_is_unreadable_unless_its_rest_is_certain() {
        for buffers in [
            vec![],
            vec![(0, REST.to_vec())],
            vec![(LENGTH, REST.to_vec()), (LENGTH, Vec::new())],
        ] {
            let mut output = Output::default();
            output.append(1, START);
            assert!(output.look_ahead(&buffers).is_empty());
            assert!(output.ends_inside_record());
            assert_eq!(output.end_line(), [None]);
        }
    }
}
