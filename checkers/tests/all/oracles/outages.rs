//! Compares the `survives_outages` option of `lease-early` with a simulated lease timer that stops
//! while there is no quorum.

use checkers::Verdict;
use proptest::prelude::*;

use super::check;
use crate::script;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn lease_early_agrees_with_a_timer_that_stops_in_outages(
        ttl in 2u64..8,
        begin in 1u64..5,
        tries in prop::collection::vec(any::<bool>(), 1..10),
        delay in 1u64..6,
        killed in 1usize..4,
        ending in 0usize..3,
    ) {
        let outage = begin..begin + tries.len() as u64;
        let (end, last) = (outage.end, outage.end + delay);
        let target = ["n1", "n2", "n3"][..killed].join(",");
        let response = ["A renew L null -> null", "A renew L null -> fail not-held", "B acquire L null -> null"][ending];
        let mut text = format!(
            r#"nodes n1 n2 n3
            param survives_outages true
            param drift_ms 0
            param ttl_ms {ttl}000
            0-0 A acquire L null -> null
            {begin}000 nemesis kill - {{"id":1,"phase":"begin","target":"{target}","majority":false}}
            {end}000 nemesis kill - {{"id":1,"phase":"end"}}
            {last}000-{last}000 {response}"#
        );
        let (mut timer, mut idle, mut kept_trying) = (0, 0, true);
        for second in 0..last {
            if outage.contains(&second) && tries[(second - begin) as usize] {
                text += &format!("\n{second}000-{second}000 A renew L null -> fail no-leader");
                idle = 0;
            }
            idle += 1;
            kept_trying &= idle < ttl;
            timer += u64::from(!outage.contains(&second));
        }
        let is_exercised = killed >= 2 && begin < ttl && ttl < end;
        let is_owed = last < ttl || is_exercised && kept_trying && timer < ttl;
        let verdict = check("lease-early", &script::history("lock", &text)).verdict;
        prop_assert_eq!(verdict == Verdict::Invalid, ending != 0 && is_owed, "{}", &text);
        prop_assert_eq!(verdict == Verdict::Valid, ending == 0 && is_exercised, "{}", &text);
    }
}
