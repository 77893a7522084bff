//! Mutual TLS between real processes, with certificates that each test generates.

mod cluster;
mod connections;
mod expiry;
mod mistakes;
