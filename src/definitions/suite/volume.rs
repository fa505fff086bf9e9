//! Resolves the keys `data` and `bandwidth`.

pub use deployments::volume::{Volume, parse_size, parse_speed};
use params::{SpecError, error_text};
use toml::Spanned;

use super::context::SuiteResolver;
use super::raw::RawCell;

impl SuiteResolver<'_> {
    pub(super) fn resolve_volume(&self, raw: &RawCell) -> Result<Volume, SpecError> {
        let locate = |text: &Spanned<String>, error| self.error_at(text.span(), error_text(error));
        let mut volume = Volume::default();
        if let Some(text) = &raw.data {
            volume.data_bytes = parse_size(text.get_ref()).map_err(|error| locate(text, error))?;
        }
        if let Some(text) = &raw.bandwidth {
            let speed = parse_speed(text.get_ref()).map_err(|error| locate(text, error))?;
            volume.bits_per_second = Some(speed);
        }
        Ok(volume)
    }
}
