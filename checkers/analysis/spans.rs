//! Sets of time intervals.

/// Sorted, disjoint time intervals, in nanoseconds.
pub type Spans = Vec<(u64, u64)>;

/// Sorts spans and joins those that touch.
pub fn join(mut spans: Spans) -> Spans {
    spans.sort_unstable();
    let mut joined: Spans = Vec::with_capacity(spans.len());
    for (start, end) in spans {
        match joined.last_mut() {
            Some(last) if start <= last.1 => last.1 = last.1.max(end),
            _ => joined.push((start, end)),
        }
    }
    joined
}

/// How many nanoseconds of `from..to` these spans cover.
pub fn covered_ns(spans: &Spans, from: u64, to: u64) -> u64 {
    within(spans, from, to).map(|span| span.1 - span.0).sum()
}

/// The parts of these spans that lie in `from..to`.
pub fn within(spans: &Spans, from: u64, to: u64) -> impl Iterator<Item = (u64, u64)> {
    let first = spans.partition_point(|span| span.1 <= from);
    spans[first..]
        .iter()
        .take_while(move |span| span.0 < to)
        .map(move |span| (span.0.max(from), span.1.min(to)))
}

/// The time that both sets of spans cover.
pub fn intersection(a: &Spans, b: &Spans) -> Spans {
    let parts = a.iter().flat_map(|&(from, to)| within(b, from, to));
    parts.filter(|(from, to)| from < to).collect()
}

/// The time that `a` covers and `b` does not.
pub fn difference(a: &Spans, b: &Spans) -> Spans {
    intersection(a, &complement(&intersection(a, b)))
}

/// The time outside these spans. An empty span splits the result at its instant.
pub fn complement(spans: &Spans) -> Spans {
    let mut between = Vec::with_capacity(spans.len() + 1);
    let mut from = 0;
    for &(start, end) in spans {
        if from < start {
            between.push((from, start));
        }
        from = end;
    }
    if from < u64::MAX {
        between.push((from, u64::MAX));
    }
    between
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_are_joined_and_measured() {
        let spans = join(vec![(5, 9), (0, 3), (2, 4), (9, 10)]);
        assert_eq!(spans, [(0, 4), (5, 10)]);
        assert_eq!(covered_ns(&spans, 3, 6), 2);
        assert_eq!(covered_ns(&spans, 4, 5), 0);
        assert_eq!(covered_ns(&spans, 0, 100), 9);
    }
}
