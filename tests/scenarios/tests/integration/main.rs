//! Tests of the package `scenarios`. Student trees do not have them.

mod added;
mod planted;
mod steps;
mod stores;
