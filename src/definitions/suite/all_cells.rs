//! Resolves the cells of a file on all cores. Cells, warnings and the first error keep the file's order.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::thread;

use anyhow::anyhow;
use params::SpecError;
use systems::System;
use toml::Spanned;

use super::context::SuiteResolver;
use super::names::CellIds;
use super::origin::Origin;
use super::raw::RawCell;
use super::usage::SettingUsage;
use super::{Cell, Suite};

/// A further thread is not worth starting for fewer cells.
const CELLS_PER_THREAD_MIN: usize = 100;

impl SuiteResolver<'_> {
    /// Resolves `cells`, and adds them to a suite whose earlier cells have `ids`.
    pub(super) fn add_cells(
        &self,
        suite: &mut Suite,
        mut cells: Vec<(RawCell, Range<usize>)>,
        defaults: &RawCell,
        mut ids: CellIds,
    ) -> Result<(), SpecError> {
        // An error in a cell before the first invalid id comes first, so those cells are resolved.
        let mut valid = 0;
        let id_check = cells.iter().try_for_each(|(raw, span)| {
            let id = self.require_key("id", raw.id.as_ref(), span)?;
            let added = ids.add(id.get_ref()).map(|()| valid += 1);
            added.map_err(|why| self.error_at(id.span(), why.to_string()))
        });
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let mut chunks = cells[..valid].chunks_mut(valid.div_ceil(cores).max(CELLS_PER_THREAD_MIN));
        let resolve = |chunk| self.resolve_chunk(suite, chunk, defaults);
        let parts = thread::scope(|scope| {
            let first = chunks.next();
            let threads = Vec::from_iter(chunks.map(|chunk| scope.spawn(move || resolve(chunk))));
            let others = threads
                .into_iter()
                .map(|it| it.join().expect("resolving does not panic"));
            Vec::from_iter(first.map(resolve).into_iter().chain(others))
        });
        let mut usage = SettingUsage::default();
        for part in parts {
            let (mut part, used) = part?;
            suite.cells.append(&mut part.cells);
            suite.warnings.append(&mut part.warnings);
            suite.origins.append(&mut part.origins);
            usage.merge(used);
        }
        id_check?;
        for message in usage.reject_unused(self)? {
            suite.warn(message);
        }
        Ok(())
    }

    /// Resolves a cell that no file of the user has, so an error is only a message. The system is already loaded:
    /// its files may change while a strategy runs.
    pub(super) fn resolve_alone(
        mut self,
        name: &str,
        mut raw: RawCell,
        system: &Arc<System>,
    ) -> anyhow::Result<Cell> {
        raw.system = Some(Spanned::new(0..0, system.name().to_owned()));
        self.systems = Mutex::new(BTreeMap::from([(system.name().to_owned(), system.clone())]));
        let mut suite = Suite {
            name: name.to_owned(),
            ..Suite::default()
        };
        let without_location = |error: SpecError| anyhow!(error.message);
        self.respell_checker_params(&mut raw.checker_params)
            .map_err(without_location)?;
        let cells = vec![(raw, 0..0)];
        self.add_cells(&mut suite, cells, &RawCell::default(), CellIds::default())
            .map_err(without_location)?;
        Ok(suite.cells.remove(0))
    }

    /// The part of a suite that these cells make up, and the settings that they use.
    fn resolve_chunk(
        &self,
        suite: &Suite,
        cells: &mut [(RawCell, Range<usize>)],
        defaults: &RawCell,
    ) -> Result<(Suite, SettingUsage), SpecError> {
        let mut part = Suite::default();
        let mut usage = SettingUsage::default();
        let source: Arc<str> = self.source.into();
        for (raw, span) in cells {
            let raw = std::mem::take(raw).with_defaults(defaults);
            let origin = Origin::new(self.path, source.clone(), span.clone(), &raw);
            let (cell, warnings) = self.resolve_cell(suite, raw, span.clone(), &mut usage)?;
            for message in warnings {
                part.warnings.push(cell.warning(message));
            }
            part.origins.insert(cell.id.clone(), origin);
            part.cells.push(cell);
        }
        Ok((part, usage))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses 250 cells, of which some have other settings than their number as the id.
    fn parse(defaults: &str, special: &[(usize, &str)]) -> Result<Suite, SpecError> {
        let mut cells = Vec::from_iter((0..250).map(|at| format!("[[cell]]\nid = '{at}'\n")));
        for (at, text) in special {
            cells[*at] = format!("[[cell]]\n{text}\n");
        }
        let head = "name = 's'\n[defaults]\nsystem = 'conclave'\nworkload = 'register'";
        crate::definitions::suite::parse(
            "s.toml",
            &format!("{head}\n{defaults}\n{}", cells.concat()),
        )
    }

    #[test]
    fn cells_keep_their_order_and_any_of_them_may_use_a_default() {
        let last = (249, "id = '249'\nfaults = [{ fault = 'kill' }]");
        let suite = parse("fault-jitter = '1s'", &[last]).unwrap();
        let ids = suite.cells.into_iter().map(|cell| cell.id);
        assert!(ids.eq((0..250).map(|at| at.to_string())));
        assert!(parse("fault-jitter = '1s'", &[]).is_err());
    }

    #[test]
    fn the_first_error_of_the_file_is_reported() {
        let unknown = "id = 'a'\nsystem = 'a'";
        for (early, late, expected) in [
            (unknown, "id = 'b'\nsystem = 'b'", "unknown system `a`"),
            (unknown, "id = '0'", "unknown system `a`"),
            ("id = '0'", unknown, "duplicate cell id `0`"),
        ] {
            let error = parse("", &[(99, early), (200, late)]).unwrap_err();
            assert_eq!(error.message, expected);
        }
    }
}
