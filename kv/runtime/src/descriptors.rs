//! The process's limit on open file descriptors, which sockets and files share.

use rustix::process::{Resource, getrlimit, setrlimit};

/// Returns the maximum number of file descriptors that this process may open.
pub fn limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(limit).unwrap_or(usize::MAX)
}

/// Raises the soft limit on file descriptors to the hard limit. Systems keep the soft limit low for old
/// programs.
pub fn raise_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        limit.current = limit.maximum;
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            log::warn!("cannot raise the limit on open file descriptors: {error}");
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::process::Rlimit;

    use super::*;

    #[test]
    fn file_descriptor_limit_is_raised_to_the_hard_limit() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: maximum.map(|hard_limit| hard_limit - 1), maximum })
            .unwrap();
        raise_limit();
        assert_eq!(Some(limit() as u64), maximum);
    }
}
