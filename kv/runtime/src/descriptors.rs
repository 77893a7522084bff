//! File descriptors, of which a process may have so many: sockets and files take them from one heap.

use rustix::process::{Resource, getrlimit, setrlimit};

/// How many this process may have.
pub fn limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(limit).unwrap_or(usize::MAX)
}

/// Raises the limit of descriptors of this process as far as it may: systems set a low one for programs of long ago.
pub fn raise_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        limit.current = limit.maximum;
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            log::warn!("the limit of file descriptors stays: {error}");
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::process::Rlimit;

    use super::*;

    #[test]
    fn the_limit_is_raised_as_far_as_it_may() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: maximum.map(|most| most - 1), maximum }).unwrap();
        raise_limit();
        assert_eq!(Some(limit() as u64), maximum);
    }
}
