//! Integer columns that use the narrowest width that fits their values.
//!
//! Most histories have few functions, few processes and small numbers. A column begins with one
//! byte per row and is copied into a wider one when a value no longer fits, which happens at most
//! three times. An unused column takes no memory.

/// A column of unsigned integers, stored in the width that the largest needs: 1, 2, 4 or 8 bytes.
#[derive(Debug, Clone)]
pub(crate) enum IntColumn {
    One(Vec<u8>),
    Two(Vec<u16>),
    Four(Vec<u32>),
    Eight(Vec<u64>),
}

impl Default for IntColumn {
    fn default() -> IntColumn {
        IntColumn::One(Vec::new())
    }
}

impl IntColumn {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self {
            IntColumn::One(rows) => rows.len(),
            IntColumn::Two(rows) => rows.len(),
            IntColumn::Four(rows) => rows.len(),
            IntColumn::Eight(rows) => rows.len(),
        }
    }

    #[inline]
    pub(crate) fn get(&self, row: usize) -> u64 {
        match self {
            IntColumn::One(rows) => u64::from(rows[row]),
            IntColumn::Two(rows) => u64::from(rows[row]),
            IntColumn::Four(rows) => u64::from(rows[row]),
            IntColumn::Eight(rows) => rows[row],
        }
    }

    pub(crate) fn last(&self) -> Option<u64> {
        self.len().checked_sub(1).map(|row| self.get(row))
    }

    #[inline]
    pub(crate) fn push(&mut self, value: u64) {
        self.widen_if_needed(value);
        match self {
            IntColumn::One(rows) => rows.push(value as u8),
            IntColumn::Two(rows) => rows.push(value as u16),
            IntColumn::Four(rows) => rows.push(value as u32),
            IntColumn::Eight(rows) => rows.push(value),
        }
    }

    #[inline]
    pub(crate) fn set(&mut self, row: usize, value: u64) {
        self.widen_if_needed(value);
        match self {
            IntColumn::One(rows) => rows[row] = value as u8,
            IntColumn::Two(rows) => rows[row] = value as u16,
            IntColumn::Four(rows) => rows[row] = value as u32,
            IntColumn::Eight(rows) => rows[row] = value,
        }
    }

    #[inline]
    fn widen_if_needed(&mut self, value: u64) {
        let most = match self {
            IntColumn::One(_) => u64::from(u8::MAX),
            IntColumn::Two(_) => u64::from(u16::MAX),
            IntColumn::Four(_) => u64::from(u32::MAX),
            IntColumn::Eight(_) => u64::MAX,
        };
        if value > most {
            self.widen_to_fit(value);
        }
    }

    #[cold]
    fn widen_to_fit(&mut self, value: u64) {
        let rows = 0..self.len();
        *self = if value <= u64::from(u16::MAX) {
            IntColumn::Two(rows.map(|row| self.get(row) as u16).collect())
        } else if value <= u64::from(u32::MAX) {
            IntColumn::Four(rows.map(|row| self.get(row) as u32).collect())
        } else {
            IntColumn::Eight(rows.map(|row| self.get(row)).collect())
        };
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        match self {
            IntColumn::One(rows) => rows.shrink_to_fit(),
            IntColumn::Two(rows) => rows.shrink_to_fit(),
            IntColumn::Four(rows) => rows.shrink_to_fit(),
            IntColumn::Eight(rows) => rows.shrink_to_fit(),
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            IntColumn::One(rows) => rows.capacity(),
            IntColumn::Two(rows) => rows.capacity() * 2,
            IntColumn::Four(rows) => rows.capacity() * 4,
            IntColumn::Eight(rows) => rows.capacity() * 8,
        }
    }
}

/// A column of optional ids. Rows after the last id take no memory.
#[derive(Debug, Clone, Default)]
pub(crate) struct IdColumn {
    /// Each id plus one; 0 encodes `None`.
    rows: IntColumn,
}

impl IdColumn {
    pub(crate) fn collect(rows: impl IntoIterator<Item = Option<u32>>) -> IdColumn {
        let mut column = IdColumn::default();
        for (row, id) in rows.into_iter().enumerate() {
            column.set_id(row, id);
        }
        column
    }

    #[inline]
    pub(crate) fn get(&self, row: usize) -> Option<u32> {
        if row >= self.rows.len() {
            return None;
        }
        let id_plus_one = self.rows.get(row);
        (id_plus_one > 0).then(|| (id_plus_one - 1) as u32)
    }

    /// Sets the id of a row. Rows must be set in increasing order.
    #[inline]
    pub(crate) fn set_id(&mut self, row: usize, number: Option<u32>) {
        let Some(number) = number else {
            return;
        };
        while self.rows.len() < row {
            self.rows.push(0);
        }
        self.rows.push(u64::from(number) + 1);
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.rows.shrink_to_fit();
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.rows.heap_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn narrow_column_round_trips(
            values in prop::collection::vec((any::<u64>(), 0u32..64), 0..50),
            changed in any::<prop::sample::Index>(),
        ) {
            let mut values: Vec<u64> = values.iter().map(|&(value, shift)| value >> shift).collect();
            let mut column = IntColumn::default();
            for &value in &values {
                column.push(value);
            }
            if !values.is_empty() {
                let row = changed.index(values.len());
                values[row] = values[0].rotate_left(17);
                column.set(row, values[row]);
            }
            prop_assert_eq!(column.last(), values.last().copied());
            let back: Vec<u64> = (0..column.len()).map(|row| column.get(row)).collect();
            prop_assert_eq!(back, values);
        }

        #[test]
        fn sparse_column_round_trips(numbers in prop::collection::vec(prop::option::of(any::<u32>()), 0..50)) {
            let column = IdColumn::collect(numbers.iter().copied());
            let back: Vec<_> = (0..numbers.len()).map(|row| column.get(row)).collect();
            prop_assert_eq!(back, numbers);
        }
    }

    #[test]
    fn empty_sparse_column_uses_no_memory() {
        let mut column = IdColumn::default();
        (0..1000).for_each(|row| column.set_id(row, None));
        assert_eq!(column.heap_bytes(), 0);
    }
}
