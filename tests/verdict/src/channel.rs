//! The channel between the supervisor (`lab grade`) and a worker process that runs student code:
//! authenticated frames over a socketpair.
//!
//! A frame consists of its length (4 bytes, big-endian), a keyed BLAKE3 digest (32 bytes) of its direction,
//! sequence number and body, and the body (JSON). The receiver therefore detects a frame that was modified,
//! replayed, dropped or reflected back to its sender.
//!
//! Each worker gets a new random key in the first frame, before any student code runs, so code that finds the
//! file descriptor still cannot impersonate the worker. Unlike a pipe, a socket cannot be reopened through
//! `/proc/self/fd` either.

use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Length of a frame's digest, in bytes.
const DIGEST: usize = 32;
/// Maximum length of a frame, in bytes. The trace of a long run is about 20 MB.
const FRAME_BYTES_MAX: usize = 64 << 20;

/// The secret key that authenticates the messages between the grader and one of its test processes.
#[derive(Clone, Copy)]
pub struct Key([u8; 32]);

impl Key {
    /// Creates a key from 32 random bytes.
    pub fn new(bytes: [u8; 32]) -> Key {
        Key(bytes)
    }
}

/// An error in sending or receiving a message between the grader and a test process.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The other end has closed the channel.
    #[error("the result channel between the grader and the test process is closed")]
    Closed,
    /// A message between the grader and a test process failed authentication. Other code, such as the
    /// student's, has written to the socket that connects them.
    #[error("a message between the grader and the test process is forged or damaged: authentication failed")]
    Forged,
    /// Reading or writing failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A message between the grader and a test process does not contain valid JSON for the expected type.
    #[error("cannot decode a record on the result channel: {0}")]
    Body(#[from] serde_json::Error),
}

/// The sender of a message: the grader (`Supervisor`) or the test process (`Worker`). The sender is an input
/// to the hash that authenticates the message.
#[derive(Clone, Copy)]
enum Side {
    Supervisor,
    Worker,
}

impl Side {
    fn other(self) -> Side {
        match self {
            Side::Supervisor => Side::Worker,
            Side::Worker => Side::Supervisor,
        }
    }
}

/// One end of the authenticated connection between the grader and a test process that runs student code.
pub struct Channel<S> {
    stream: S,
    key: Key,
    side: Side,
    sent: u64,
    received: u64,
}

impl<S: Read + Write> Channel<S> {
    /// Opens the grading process's end of the channel, and sends `key` to the worker process.
    pub fn open(mut stream: S, key: Key) -> Result<Channel<S>, Error> {
        stream.write_all(&key.0)?;
        Ok(Channel { stream, key, side: Side::Supervisor, sent: 0, received: 0 })
    }

    /// Opens the worker process's end of the channel, and receives the key that authenticates its frames.
    pub fn accept(mut stream: S) -> Result<Channel<S>, Error> {
        let mut key = [0; 32];
        stream.read_exact(&mut key)?;
        Ok(Channel { stream, key: Key(key), side: Side::Worker, sent: 0, received: 0 })
    }

    /// Sends one message.
    pub fn send<T: Serialize>(&mut self, message: &T) -> Result<(), Error> {
        let body = serde_json::to_vec(message)?;
        let mut frame = Vec::with_capacity(4 + DIGEST + body.len());
        frame.extend_from_slice(&(body.len() as u32).to_be_bytes());
        frame.extend_from_slice(&digest(&self.key, self.side, self.sent, &body));
        frame.extend_from_slice(&body);
        self.sent += 1;
        self.stream.write_all(&frame)?;
        Ok(())
    }

    /// Waits for one message.
    pub fn receive<T: DeserializeOwned>(&mut self) -> Result<T, Error> {
        let mut length = [0; 4];
        match self.stream.read_exact(&mut length) {
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Err(Error::Closed),
            other => other?,
        }
        let length = u32::from_be_bytes(length) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(Error::Forged);
        }
        let mut rest = vec![0; DIGEST + length];
        match self.stream.read_exact(&mut rest) {
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Err(Error::Closed),
            other => other?,
        }
        let (received_digest, body) = rest.split_at(DIGEST);
        let expected = digest(&self.key, self.side.other(), self.received, body);
        if blake3::Hash::from(expected)
            != blake3::Hash::from_slice(received_digest).map_err(|_| Error::Forged)?
        {
            return Err(Error::Forged);
        }
        self.received += 1;
        Ok(serde_json::from_slice(body)?)
    }

    /// Returns the underlying stream, so that the caller can set timeouts.
    pub fn stream(&self) -> &S {
        &self.stream
    }
}

fn digest(key: &Key, from: Side, number: u64, body: &[u8]) -> [u8; DIGEST] {
    let mut hasher = blake3::Hasher::new_keyed(&key.0);
    hasher.update(&[from as u8]);
    hasher.update(&number.to_be_bytes());
    hasher.update(body);
    *hasher.finalize().as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;
    use std::os::unix::net::UnixStream;

    fn pair() -> (Channel<UnixStream>, Channel<UnixStream>) {
        let (supervisor_end, worker_end) = UnixStream::pair().unwrap();
        let supervisor = Channel::open(supervisor_end, Key::new([7; 32])).unwrap();
        (supervisor, Channel::accept(worker_end).unwrap())
    }

    #[test]
    fn messages_arrive_both_ways_in_order() {
        let (mut supervisor, mut worker) = pair();
        supervisor.send(&"job").unwrap();
        assert_eq!(worker.receive::<String>().unwrap(), "job");
        worker.send(&1).unwrap();
        worker.send(&2).unwrap();
        assert_eq!(supervisor.receive::<u64>().unwrap(), 1);
        assert_eq!(supervisor.receive::<u64>().unwrap(), 2);
        drop(worker);
        assert!(matches!(supervisor.receive::<u64>(), Err(Error::Closed)));
    }

    #[test]
    fn bytes_written_without_the_key_are_rejected_as_forged() {
        let (mut supervisor, worker) = pair();
        let body = b"\"Passed\"";
        let mut stream = worker.stream();
        stream.write_all(&(body.len() as u32).to_be_bytes()).unwrap();
        stream.write_all(&[0; DIGEST]).unwrap();
        stream.write_all(body).unwrap();
        assert!(matches!(supervisor.receive::<String>(), Err(Error::Forged)));
    }

    /// A test stream that records writes and serves reads from a prepared buffer.
    #[derive(Default)]
    struct MockStream {
        input: VecDeque<u8>,
        output: Vec<u8>,
    }

    impl Read for MockStream {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.input.read(buffer)
        }
    }

    impl Write for MockStream {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.output.write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn mock_channels() -> (Channel<MockStream>, Channel<MockStream>) {
        let supervisor = Channel::open(MockStream::default(), Key::new([7; 32])).unwrap();
        let worker = Channel::accept(MockStream { input: [7; 32].into(), output: Vec::new() }).unwrap();
        (supervisor, worker)
    }

    #[test]
    fn reflected_frame_is_rejected_as_forged() {
        let (mut supervisor, _) = mock_channels();
        supervisor.send(&"job").unwrap();
        supervisor.stream.input = supervisor.stream.output[32..].to_vec().into();
        assert!(matches!(supervisor.receive::<String>(), Err(Error::Forged)));
    }

    #[test]
    fn replayed_or_modified_frame_is_rejected_as_forged() {
        let (mut supervisor, mut worker) = mock_channels();
        worker.send(&"passed").unwrap();
        let frame = std::mem::take(&mut worker.stream.output);
        supervisor.stream.input = [frame.clone(), frame.clone()].concat().into();
        assert_eq!(supervisor.receive::<String>().unwrap(), "passed");
        assert!(matches!(supervisor.receive::<String>(), Err(Error::Forged)));

        let (mut supervisor, _) = mock_channels();
        let mut changed = frame;
        *changed.last_mut().unwrap() ^= 1;
        supervisor.stream.input = changed.into();
        assert!(matches!(supervisor.receive::<String>(), Err(Error::Forged)));
    }

    #[test]
    fn oversized_frame_length_is_rejected_without_allocating() {
        let (mut supervisor, _) = mock_channels();
        supervisor.stream.input = [0xff; 64].into();
        assert!(matches!(supervisor.receive::<String>(), Err(Error::Forged)));
    }
}
