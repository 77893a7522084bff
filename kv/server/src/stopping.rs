//! The shutdown signal that background tasks wait for.

use tokio::sync::watch;

/// The sending side of the shutdown signal.
#[derive(Debug)]
pub struct Stop(watch::Sender<bool>);

/// The receiving side of the shutdown signal. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Stopping(watch::Receiver<bool>);

/// Creates a shutdown signal, and returns its sender and receiver.
pub fn channel() -> (Stop, Stopping) {
    let (sender, receiver) = watch::channel(false);
    (Stop(sender), Stopping(receiver))
}

impl Stop {
    /// Sends the stop signal. Every task that waits on a matching `Stopping` handle wakes up.
    pub fn stop(&self) {
        self.0.send_replace(true);
    }
}

impl Stopping {
    /// Waits until the signal fires or its sender is dropped.
    pub async fn wait(&self) {
        // An error means that the sender was dropped, which counts as a shutdown too.
        let _ = self.0.clone().wait_for(|stopping| *stopping).await;
    }
}
