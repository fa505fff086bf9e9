//! Makes reports that others can verify, and verifies them.

pub mod evidence;
