//! The parts of the agent that actions work on.

use std::path::Path;
use std::sync::Arc;

use crate::agent::mounted_files::MountedFiles;
use crate::agent::service::ServiceTable;
use crate::agent::skews::ClockSkews;

pub(crate) struct Context<'a> {
    pub name: &'a str,
    pub dir: &'a Path,
    pub services: &'a Arc<ServiceTable>,
    pub skews: &'a ClockSkews,
    pub mounted: &'a MountedFiles,
}
