//! The names that earlier releases gave to renamed methods.

use std::process::ExitStatus;

use anyhow::Result;
use client::Client;

use crate::bank::Bank;
use crate::local::{LocalCluster, LocalStore, Programs};

#[doc(hidden)]
impl Bank {
    pub async fn open(&self, client: &mut Client) -> kv::client::Result<()> {
        self.create_accounts(client).await
    }
}

#[doc(hidden)]
impl LocalCluster {
    pub fn place_of(&self, addr: &str) -> Option<usize> {
        self.index_of(addr)
    }

    pub fn end_of_store(&mut self, index: usize) -> Result<Option<ExitStatus>> {
        self.store_exit_status(index)
    }
}

#[doc(hidden)]
impl LocalStore {
    pub fn applied(&self) -> Result<u64> {
        self.applied_index_sum()
    }

    pub fn figure(&self, name: &str) -> Result<u64> {
        self.metric_sum(name)
    }
}

#[doc(hidden)]
impl Programs {
    pub fn beside() -> Result<Programs> {
        Programs::beside_current_exe()
    }
}
