//! Process infrastructure that the store, the scheduler and the tools share, such as logging, TLS and
//! metrics. It is independent of the key-value protocol.
//!
//! | module | purpose |
//! |---|---|
//! | [`program`] | logging, signals and the exit status |
//! | [`throttled_log`] | rate-limited logging of persistent errors |
//! | [`address`], [`hosts`] | validation of `host:port` addresses; the host names that a status page accepts |
//! | [`connections`], [`descriptors`] | limits on connections and file descriptors |
//! | [`tls`] | opens and accepts connections, with or without mutual TLS |
//! | [`disk`] | the subdirectories of a store, and disk usage |
//! | [`mounts`] | the check that a new directory's disk is mounted |
//! | [`open_directory`] | the check that a running server still has its directory |
//! | [`deadlocks`] | the graph of the transactions that wait for locks |
//! | [`metrics`] | the response to `/metrics`, and the metrics of the process |
//! | [`page`] | the frame, style and formatting of status pages |
//! | [`units`], [`advice`] | option values with units; suggestions and warnings for likely mistakes |
//! | [`text`] | keys and values as text, with escapes |

pub mod address;
pub mod advice;
pub mod connections;
pub mod deadlocks;
pub mod descriptors;
pub mod disk;
pub mod hosts;
pub mod metrics;
pub mod mounts;
pub mod open_directory;
pub mod page;
pub mod program;
pub mod text;
pub mod throttled_log;
pub mod tls;
pub mod units;
