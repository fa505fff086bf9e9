//! What a run and a suite run store, and how those files are read.
//!
//! | module | content |
//! |---|---|
//! | [`result`] | `result.json`, and the migration of its earlier versions |
//! | [`night`] | a suite run, read from the files of its runs |
//! | [`inventory`] | which files of a directory schism wrote |
//! | [`results`] | the layout of the results directory, and atomic writes |

pub mod inventory;
pub mod night;
pub mod result;
pub mod results;
