//! Opens two accounts, and transfers money between them.

use client::Client;

type Error = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let scheduler = std::env::args().nth(1);
    run(scheduler.as_deref().unwrap_or("127.0.0.1:2379")).await
}

pub(crate) async fn run(scheduler: &str) -> Result<(), Error> {
    let client = Client::connect(scheduler, Default::default()).await?;

    let mut txn = client.begin().await?;
    txn.put("alice", "100");
    txn.put("bob", "50");
    txn.commit().await?;

    // The closure runs again if another transaction gets in its way.
    let changes = &[("alice", -30), ("bob", 30)];
    let transfer = client.in_transaction(|mut txn| async move {
        for (account, change) in changes {
            let stored = txn.get(account).await?.ok_or("no such account")?;
            let balance: i64 = str::from_utf8(&stored)?.parse()?;
            txn.put(account, (balance + change).to_string());
        }
        Ok(())
    });
    transfer.await?;

    let mut txn = client.begin().await?;
    assert_eq!(txn.get("alice").await?, Some("70".into()));
    Ok(())
}
