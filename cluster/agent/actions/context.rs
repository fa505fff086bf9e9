//! The parts of the agent that actions work on.

use std::path::Path;
use std::sync::Arc;

use crate::agent::service::Services;
use crate::agent::skews::Skews;

pub(crate) struct Context<'a> {
    pub name: &'a str,
    pub dir: &'a Path,
    pub services: &'a Arc<Services>,
    pub skews: &'a Skews,
}
