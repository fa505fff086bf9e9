//! Reads a team's deployment, and writes the definition of a system that tests it. Nothing here starts a cluster.
//!
//! [`configuration`] makes a copy from the settings of servers, and [`compose`] a system that runs the images of a
//! Compose file.

pub mod compose;
pub mod configuration;
pub mod functions;
mod text;
pub mod volume;
