//! A cluster that schism did not start: its services on SSH hosts, or its pods on Kubernetes. A cell
//! refers to it in place of a backend. `run::attach` decides what may run on it.

pub mod health;
pub mod kubernetes;
pub mod script;
pub mod service;
pub mod target;
