//! Patroni's dynamic configuration, with the defaults of its timeouts.

use params::SpecError;

use super::super::member::Configured;
use super::super::{Setting, setting};
use super::keys::{INITIAL, STORED, is_on, section};

/// The dynamic configuration that is in effect.
pub struct Dynamic {
    /// [`STORED`] or [`INITIAL`]. The keys of `settings` are relative to it.
    pub parent: &'static str,
    pub settings: Vec<Setting>,
    pub ttl_s: u64,
    pub loop_wait_s: u64,
    pub retry_timeout_s: u64,
}

impl Dynamic {
    /// That of the first member that has one.
    pub fn of(members: &[Configured]) -> Result<Dynamic, SpecError> {
        let with_stored = members
            .iter()
            .find(|member| setting::last(&member.settings, STORED).is_some());
        let (parent, settings) = match with_stored {
            Some(member) => (STORED, section(&member.settings, STORED)),
            None => {
                let mut initial = members
                    .iter()
                    .map(|member| section(&member.settings, INITIAL));
                (
                    INITIAL,
                    initial
                        .find(|settings| !settings.is_empty())
                        .unwrap_or_default(),
                )
            }
        };
        let seconds = |key: &str, default| {
            let Some(it) = setting::last(&settings, key) else {
                return Ok(default);
            };
            let seconds = it
                .value
                .parse::<f64>()
                .ok()
                .filter(|seconds| (1.0..=3600.0).contains(seconds));
            seconds.map(|seconds| seconds as u64).ok_or_else(|| {
                it.error(format!(
                    "`{key}` must be a number of seconds from 1 to 3600"
                ))
                .help(format!("write it without a unit, as in `{key}: {default}`"))
            })
        };
        Ok(Dynamic {
            parent,
            ttl_s: seconds("ttl", 30)?,
            loop_wait_s: seconds("loop_wait", 10)?,
            retry_timeout_s: seconds("retry_timeout", 10)?,
            settings,
        })
    }

    /// The shortest `ttl` within which a primary that has lost the DCS steps down.
    pub fn safe_ttl_s(&self) -> u64 {
        self.loop_wait_s + 2 * self.retry_timeout_s
    }

    pub fn is_synchronous(&self) -> bool {
        is_on(&self.settings, "synchronous_mode")
            || setting::value(&self.settings, "synchronous_mode") == Some("quorum")
    }
}
