//! A bank: accounts between which money moves. Whatever happens to the cluster, its sum stays, and every reader sees it.

use bytes::Bytes;
use client::Client;
use kv::client::{Result, Transaction};

/// Accounts with numbers from 0 on.
#[derive(Clone, Copy, Debug)]
pub struct Bank {
    /// How many.
    pub accounts: u64,
    /// What each has at first.
    pub balance: u64,
}

impl Bank {
    /// The key of an account.
    pub fn key(account: u64) -> Bytes {
        format!("account-{account:06}").into()
    }

    /// What all accounts have together.
    pub fn sum(&self) -> u64 {
        self.accounts * self.balance
    }

    /// Opens all accounts, some thousand at once.
    ///
    /// # Errors
    /// See [`kv::client::Error`]; so for all of these.
    pub async fn open(&self, client: &mut Client) -> Result<()> {
        const AT_ONCE: usize = 4096;
        let accounts: Vec<u64> = (0..self.accounts).collect();
        for some in accounts.chunks(AT_ONCE) {
            let mut txn = Transaction::begin(client).await?;
            for account in some {
                txn.put(Bank::key(*account), self.balance.to_string());
            }
            txn.commit().await?.tidy(client).await;
        }
        Ok(())
    }

    /// Moves money from one account to another, as far as there is some, and puts `receipt` down in the same transaction. Returns how much.
    pub async fn transfer(
        client: &mut Client,
        (from, to): (u64, u64),
        amount: u64,
        receipt: Option<(Bytes, Bytes)>,
    ) -> Result<u64> {
        let mut txn = Transaction::begin(client).await?;
        let (from, to) = (Bank::key(from), Bank::key(to));
        let mut found = txn.get_all(&[from.clone(), to.clone()]).await?.into_iter().map(balance);
        let (has, gets) = (found.next().unwrap_or(0), found.next().unwrap_or(0));
        let amount = if from == to { 0 } else { amount.min(has) };
        txn.put(from, (has - amount).to_string());
        txn.put(to, (gets + amount).to_string());
        if let Some((key, value)) = receipt {
            txn.put(key, value);
        }
        txn.commit().await?.tidy(client).await;
        Ok(amount)
    }

    /// Balances of all accounts at one moment.
    pub async fn balances(&self, client: &mut Client) -> Result<Vec<u64>> {
        let mut txn = Transaction::begin(client).await?;
        let (first, last) = (Bank::key(0), Bank::key(self.accounts));
        let pairs = txn.scan(&first, &last, self.accounts as usize).await?;
        Ok(pairs.into_iter().map(|(_, value)| balance(Some(value))).collect())
    }
}

/// What the value of an account says. An account that is not there has nothing.
fn balance(value: Option<Bytes>) -> u64 {
    value.and_then(|value| std::str::from_utf8(&value).ok()?.parse().ok()).unwrap_or(0)
}
