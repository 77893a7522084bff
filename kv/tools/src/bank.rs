//! A workload of transfers between bank accounts. Every snapshot must show the same total, despite any
//! failure.

use bytes::Bytes;
use client::Client;
use kv::client::Result;

/// A set of accounts, numbered from 0.
#[derive(Clone, Copy, Debug)]
pub struct Bank {
    /// The number of accounts.
    pub accounts: u64,
    /// The initial balance of each account.
    pub balance: u64,
}

impl Bank {
    /// Returns the key that stores the balance of `account`.
    pub fn key(account: u64) -> Bytes {
        format!("account-{account:06}").into()
    }

    /// Returns the expected total of all balances.
    pub fn sum(&self) -> u64 {
        self.accounts * self.balance
    }

    /// Creates all accounts with their initial balance, in transactions of up to 4096 accounts.
    ///
    /// # Errors
    /// A transaction fails; see [`kv::client::Error`]. The other methods fail in the same way.
    pub async fn create_accounts(&self, client: &mut Client) -> Result<()> {
        const ACCOUNTS_PER_TXN: usize = 4096;
        let accounts: Vec<u64> = (0..self.accounts).collect();
        for batch in accounts.chunks(ACCOUNTS_PER_TXN) {
            let mut txn = client.begin().await?;
            for account in batch {
                txn.put(Bank::key(*account), self.balance.to_string());
            }
            txn.commit().await?;
        }
        Ok(())
    }

    /// Transfers `amount` from one account to another, or less if the balance is lower. Writes the key-value
    /// pair `receipt` in the same transaction. Returns the amount transferred.
    pub async fn transfer(
        client: &mut Client,
        (from, to): (u64, u64),
        amount: u64,
        receipt: Option<(Bytes, Bytes)>,
    ) -> Result<u64> {
        let mut txn = client.begin().await?;
        let (from, to) = (Bank::key(from), Bank::key(to));
        let mut balances = txn.get_all(&[from.clone(), to.clone()]).await?.into_iter().map(balance);
        let (from_balance, to_balance) = (balances.next().unwrap_or(0), balances.next().unwrap_or(0));
        let amount = if from == to { 0 } else { amount.min(from_balance) };
        txn.put(from, (from_balance - amount).to_string());
        txn.put(to, (to_balance + amount).to_string());
        if let Some((key, value)) = receipt {
            txn.put(key, value);
        }
        txn.commit().await?;
        Ok(amount)
    }

    /// Reads the balances of all accounts from one snapshot.
    pub async fn balances(&self, client: &mut Client) -> Result<Vec<u64>> {
        let mut txn = client.begin().await?;
        let (first, last) = (Bank::key(0), Bank::key(self.accounts));
        let pairs = txn.scan(&first, &last, self.accounts as usize).await?;
        Ok(pairs.into_iter().map(|(_, value)| balance(Some(value))).collect())
    }
}

/// Parses the balance in an account's value. A missing account has the balance 0.
fn balance(value: Option<Bytes>) -> u64 {
    value.and_then(|value| std::str::from_utf8(&value).ok()?.parse().ok()).unwrap_or(0)
}
