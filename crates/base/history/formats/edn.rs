//! Operations as EDN maps: `history.edn` of Jepsen, the test files of Knossos and Elle, the kv logs
//! of Porcupine.

use crate::error::Error;
use crate::format::{Format, Options, Reader};
use crate::history::History;
use crate::ops;
use crate::source::Source;
use crate::syntax::Dialect;

pub(super) struct Edn;

impl Format for Edn {
    fn name(&self) -> &'static str {
        "edn"
    }

    fn about(&self) -> &'static str {
        "operations as EDN maps, in one vector or one after the other, as in Jepsen's history.edn, \
         Knossos, Elle and Porcupine's kv logs"
    }

    fn recognises(&self, begin: &[u8]) -> bool {
        ops::starts_with_operations(begin, Dialect::Edn)
    }
}

impl Reader for Edn {
    fn read(&self, source: &mut Source<'_>, options: &Options) -> Result<History, Error> {
        ops::read_history(source, Dialect::Edn, options)
    }
}
