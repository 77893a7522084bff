//! Keeps new data out of the empty directory that an unmounted disk leaves behind. A server there would look like a
//! new, healthy one, and mounting the disk would hide its data.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Component, Path, PathBuf};

pub use integrity::UNMOUNTED;

use crate::program::format_error_chain;

/// The folder of the mount units that an administrator has written for systemd.
const MOUNT_UNITS: &str = "/etc/systemd/system";

/// Checks that `path`, which need not exist, is not below a mount point that the system lists and has not mounted. The
/// lists are systemd's mount units and `/etc/fstab`, which `LIBMOUNT_FSTAB` overrides as it does for `mount`. Only
/// Linux is checked.
///
/// # Errors
/// [`UNMOUNTED`], which names the mount point.
pub fn check_mounted(path: &Path) -> io::Result<()> {
    let Some((point, list)) = find_unmounted(path) else { return Ok(()) };
    let (path, point, list) = (resolve(path), point.display(), list.display());
    let message = format!(
        "will not create {}, because {point} is not mounted: mount its disk, or remove it from {list} to use the \
         directory without one",
        path.display()
    );
    Err(io::Error::new(UNMOUNTED, message))
}

/// Returns `error`, as one of the kind [`UNMOUNTED`] if the disk of one of `paths` is not mounted. Whatever the error
/// is, mounting that disk may cure it, and a restart creates no new database meanwhile.
pub fn blame_unmounted(error: anyhow::Error, paths: &[impl AsRef<Path>]) -> anyhow::Error {
    let cause = |path: &Path| match find_unmounted(path) {
        Some((point, _)) => Some(format!("{} is not mounted: mount its disk", point.display())),
        None => integrity::exists(path).err().filter(is_unmounted).map(|error| error.to_string()),
    };
    if error.chain().any(|cause| cause.downcast_ref().is_some_and(is_unmounted)) {
        return error;
    }
    match paths.iter().find_map(|path| cause(path.as_ref())) {
        Some(cause) => io::Error::new(UNMOUNTED, format!("{}; {cause}", format_error_chain(&error))).into(),
        None => error,
    }
}

fn is_unmounted(error: &io::Error) -> bool {
    error.kind() == UNMOUNTED
}

/// Returns a mount point above `path` that is not mounted, and the file that lists it.
fn find_unmounted(path: &Path) -> Option<(PathBuf, PathBuf)> {
    let mounted = fs::read("/proc/self/mounts").ok()?;
    let (mounted, path) = (mount_points(&mounted), resolve(path));
    // A mount hides the mount points above it. In a chroot, the root directory is not among the mounts.
    let depth = |point: &PathBuf| point.components().count();
    let mounted_depth = mounted.iter().filter(|point| path.starts_with(point)).map(depth).max().unwrap_or(1);
    // A mounted file system is not accessed, because it may hang.
    let unmounted = listed().into_iter().filter(|(point, _)| !mounted.contains(point));
    let mut unmounted = unmounted.map(|(point, list)| (resolve(&point), list));
    unmounted.find(|(point, _)| path.starts_with(point) && depth(point) > mounted_depth)
}

/// Returns the mount points that the system lists, each with the file that does.
fn listed() -> Vec<(PathBuf, PathBuf)> {
    let fstab = PathBuf::from(std::env::var_os("LIBMOUNT_FSTAB").unwrap_or_else(|| "/etc/fstab".into()));
    let points = mount_points(&fs::read(&fstab).unwrap_or_default());
    let mut listed: Vec<_> = points.into_iter().map(|point| (point, fstab.clone())).collect();
    let units = fs::read_dir(MOUNT_UNITS).into_iter().flatten().flatten().map(|entry| entry.path());
    for unit in units.filter(|unit| unit.extension() == Some("mount".as_ref())) {
        let text = fs::read_to_string(&unit).unwrap_or_default();
        let settings = text.lines().filter_map(|line| line.split_once('='));
        let points = settings.filter(|(name, _)| name.trim() == "Where");
        listed.extend(points.map(|(_, point)| (point.trim().into(), unit.clone())));
    }
    listed
}

/// Returns the mount points of a table in the format of `/etc/fstab`.
fn mount_points(table: &[u8]) -> Vec<PathBuf> {
    let entries =
        table.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).filter(|line| !line.starts_with(b"#"));
    let points = entries
        .filter_map(|line| line.split(u8::is_ascii_whitespace).filter(|field| !field.is_empty()).nth(1));
    points.map(unescape).filter(|point| point.is_absolute()).collect()
}

/// Replaces octal escapes, such as `\040` for a space.
fn unescape(field: &[u8]) -> PathBuf {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut bytes = parts.next().unwrap_or_default().to_vec();
    for part in parts {
        match part.get(..3).and_then(|digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 8).ok()) {
            Some(byte) => bytes.extend([&[byte], &part[3..]].concat()),
            None => bytes.extend([b"\\", part].concat()),
        }
    }
    OsString::from_vec(bytes).into()
}

/// Makes `path` absolute, and resolves the links in the part of it that exists.
fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut resolved = PathBuf::new();
    for component in path.components() {
        match component {
            Component::ParentDir => _ = resolved.pop(),
            _ => resolved.push(component),
        }
        resolved = resolved.canonicalize().unwrap_or(resolved);
    }
    resolved
}
