//! The integration tests of the store's server. They are one program, so that they are linked once.

#![allow(clippy::unwrap_used)]

mod backup;
mod broken_connections;
mod client_faults;
mod client_library;
mod client_network;
mod client_numbers;
mod client_programs;
mod cluster;
mod commands;
mod configuration;
mod connections;
mod consistency;
mod demo;
mod deployment;
mod disk_space;
mod failing;
mod faults;
mod formats;
mod go_client;
mod health;
mod hung_leader;
mod key_formats;
mod leases;
mod membership;
mod metrics;
mod placement;
mod playground;
mod programs;
mod protocol;
mod regions;
mod restored;
mod runbooks;
mod scheduler;
mod scripts;
mod standalone;
mod stopping;
mod support;
mod tls;
mod torn_reads;
mod transactions;
mod transport;
