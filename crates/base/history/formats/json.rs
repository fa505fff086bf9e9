//! Operations as JSON maps, the input format of elle-cli.

use crate::error::Error;
use crate::format::{Format, Options, Reader};
use crate::history::History;
use crate::ops;
use crate::source::Source;
use crate::syntax::Dialect;

pub(super) struct Json;

impl Format for Json {
    fn name(&self) -> &'static str {
        "json"
    }

    fn about(&self) -> &'static str {
        "operations as JSON maps, in one array or one after the other, as elle-cli reads them"
    }

    fn recognises(&self, begin: &[u8]) -> bool {
        ops::starts_with_operations(begin, Dialect::Json)
    }
}

impl Reader for Json {
    fn read(&self, source: &mut Source<'_>, options: &Options) -> Result<History, Error> {
        ops::read_history(source, Dialect::Json, options)
    }
}
