//! End-to-end tests of the binary: output, files and exit codes.

mod adhoc;
mod assertions;
mod assess;
mod assess_effects;
mod assess_nights;
mod assess_program;
mod assess_stack;
#[cfg(feature = "ssh")]
mod attach;
mod bad_input;
mod built_in_clients;
mod canaries;
mod check;
mod code_points;
mod combinations;
mod containers;
mod credentials;
mod custom_checkers;
mod deploy;
mod disks;
mod docs;
mod event_files;
mod exact;
mod explore;
mod files;
mod hangs;
mod host;
mod imports;
mod info_commands;
mod init_from;
mod install;
mod isolation;
mod lifecycle;
mod logs;
mod long_runs;
#[cfg(feature = "ssh")]
mod machines;
mod mapping;
mod merging;
mod own_reports;
mod own_tests;
mod own_workloads;
#[path = "../../examples/own-tests/partition.rs"]
mod partition_example;
mod phases;
mod pipes;
mod plan;
mod published;
mod published_pages;
mod released;
mod rootless;
#[cfg(feature = "ssh")]
mod running;
mod schedulers;
mod serve;
mod strategies;
mod suite_runs;
mod support;
mod sweep;
mod sweep_servers;
mod systems;
mod tls_and_auth;
mod vm;
mod zones;
