//! End-to-end tests of conclave: real processes on loopback addresses are killed, paused and
//! partitioned. There is one file for each kind of guarantee; [`support`] runs the processes.

mod cluster;
mod sessions;
mod soak;
mod speed;
mod support;
mod switches;
mod vault;
mod watches;
