//! Helpers shared by the engine tests and the tests on real clusters.

use std::io::Write;
use std::sync::{Arc, Mutex};

use nemeses::{Entry, RawFault, read_ledger};
use serde_json::{Value, json};

#[derive(Clone, Default)]
pub struct SharedBuffer(Arc<Mutex<Vec<u8>>>);

impl SharedBuffer {
    pub fn ledger_entries(&self) -> Vec<Entry> {
        read_ledger(std::str::from_utf8(&self.0.lock().unwrap()).unwrap()).unwrap()
    }
}

impl Write for SharedBuffer {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

pub fn raw_fault(at: &str, fault: &str, target: &str, lasts: &str, params: Value) -> RawFault {
    let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    RawFault {
        at: at.to_owned(),
        fault: fault.to_owned(),
        target: given(target),
        lasts: given(lasts),
        params: serde_json::from_value(params).unwrap(),
    }
}

pub fn simple_fault(at: &str, fault: &str, target: &str, lasts: &str) -> RawFault {
    raw_fault(at, fault, target, lasts, json!({}))
}
