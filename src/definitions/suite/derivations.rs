//! Says which times of a plan were derived. A plan file has only their values, so another process
//! needs this to adapt them to the system as the suite's cell would.

use nemeses::DenseOptions;
use serde::{Deserialize, Serialize};

use super::Cell;
use super::schedule::DerivedTimes;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Derivations {
    time_limit: bool,
    is_dense: bool,
    /// Empty if drawing the plan adds, moves or reorders faults.
    faults: Vec<DerivedTimes>,
}

impl Derivations {
    /// The derivations of a cell whose plan has not been drawn yet.
    pub fn of(cell: &Cell) -> Derivations {
        let schedule = &cell.schedule;
        let nemesis = &cell.nemesis;
        let is_as_listed = nemesis.random_faults.is_empty()
            && schedule.jitter_ns == 0
            && nemesis.faults.is_sorted_by_key(|fault| fault.at_ns);
        Derivations {
            time_limit: schedule.derives_time_limit,
            is_dense: schedule.dense.is_some(),
            faults: if is_as_listed {
                schedule.faults.clone()
            } else {
                Vec::new()
            },
        }
    }

    /// Applies them to the cell that was read from the drawn plan.
    pub fn restore(&self, cell: &mut Cell) {
        cell.schedule.derives_time_limit = self.time_limit;
        cell.schedule.dense = self.is_dense.then(DenseOptions::default);
        if self.faults.len() == cell.nemesis.faults.len() {
            cell.schedule.faults.clone_from(&self.faults);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_plan_follows_the_granted_lease_like_its_cell() {
        let parse = |text: &str| {
            crate::definitions::suite::parse("s.toml", text)
                .unwrap()
                .cells
                .remove(0)
        };
        let cell = parse(
            "name = 's'\n[[cell]]\nid = 'a'\nsystem = 'conclave'\nworkload = 'lock'\n\
             faults = [{ fault = 'pause', target = 'holder' }, { fault = 'kill' }]",
        );
        let mut read = parse(&cell.with_drawn_plan(1).unwrap().to_toml(1, &[]));
        let times = |cell: &Cell| {
            let fitted = cell
                .with_granted_ttl(20_000_000_000)
                .with_drawn_plan(1)
                .unwrap();
            let faults = fitted.nemesis.faults.iter().map(|it| (it.at_ns, it.for_ns));
            (Vec::from_iter(faults), fitted.times.time_limit)
        };
        assert_ne!(times(&read), times(&cell));
        Derivations::of(&cell).restore(&mut read);
        assert_eq!(times(&read), times(&cell));
    }
}
