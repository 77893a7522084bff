//! Records whether a directory belongs to a store of a cluster or to a standalone store.
//!
//! A standalone store in a replica's directory would change that replica behind Raft's back. So the file
//! `purpose` records the use and the format version, and is checked before any database is opened or created.

use std::path::Path;
use std::{fs, io};

use anyhow::{Context, Result, bail};
use kv::engine::Engine;
use kv::raftstore::bootstrap::FORMAT_VERSION;
use kv::raftstore::meta::states;
use runtime::disk::{
    DIRECTORY_FORMAT, KV_DIR, PURPOSE_FILE, RAFT_DIR, SNAP_DIR, check_format, deny_other_users, exists,
    replace_file,
};
use runtime::mounts::{UNMOUNTED, check_mounted};

/// The text that the file [`PURPOSE_FILE`] starts with if the directory belongs to a store of a cluster. The
/// format version follows it.
const CLUSTER: &str = "tinykv store of a cluster, directory format ";
/// The text that the file [`PURPOSE_FILE`] starts with if the directory belongs to a standalone store. The
/// format version follows it.
const STANDALONE: &str = "tinykv standalone store, directory format ";
/// The file with which the engine marks a database that it has yet to create. A new store writes it before
/// [`PURPOSE_FILE`], so that an interrupted first start does not look like a lost database.
const CREATION_MARKER: &str = "making";

const _: () = assert!(
    DIRECTORY_FORMAT >= FORMAT_VERSION,
    "a new raftstore format version requires a new directory format version"
);

/// Checks that the data directory `path` is either new or belongs to the kind of store that is starting: a
/// standalone store, or a store of a cluster. Records that kind in the directory.
///
/// # Errors
/// The directory has another purpose or a newer format, or has lost its database, and is left unchanged; or a
/// file operation failed.
pub fn claim(path: &Path, is_standalone: bool) -> Result<()> {
    check_format(path)?;
    let (file, shown_path) = (path.join(PURPOSE_FILE), path.display());
    let has_file = |name: &str| exists(&path.join(name));
    if has_file("scheduler.lock")? && has_file("version")? {
        bail!("{shown_path} belongs to a scheduler: give the store a directory of its own");
    }
    if has_file("data/db")? {
        bail!("{shown_path} is one of a store's two databases: set --path to its parent directory");
    }
    for database in databases(is_standalone).iter().map(|name| path.join(name).join("data")) {
        if !exists(&database.join("db"))? {
            check_mounted(&database)?;
        }
    }
    let recorded = has_file(PURPOSE_FILE)?.then(|| fs::read(&file)).transpose();
    let recorded = recorded.with_context(|| format!("cannot read {}", file.display()))?;
    let recorded = recorded.as_deref().map(String::from_utf8_lossy);
    match recorded.as_deref().map(|text| text.trim_end_matches(|c: char| c.is_ascii_digit() || c == '\n')) {
        Some(CLUSTER) if is_standalone => bail!(cluster_directory_error(path)),
        Some(STANDALONE) if !is_standalone => {
            bail!("{shown_path} belongs to a standalone store: add --standalone, or choose another --path")
        }
        Some(CLUSTER | STANDALONE) => check_databases(path, is_standalone),
        Some(_) => bail!("the file {} is damaged: delete it, and restart the store", file.display()),
        // Earlier versions wrote no such file. Only a store of a cluster has snapshots, and otherwise the
        // identity in kvdb decides.
        None if is_standalone && has_file(SNAP_DIR)? => bail!(cluster_directory_error(path)),
        None if has_file(KV_DIR)? || has_file(RAFT_DIR)? => Ok(()),
        None => {
            for database in databases(is_standalone).iter().map(|name| path.join(name)) {
                let marked = fs::create_dir_all(&database)
                    .and_then(|()| fs::write(database.join(CREATION_MARKER), ""));
                marked
                    .with_context(|| format!("cannot use the directory {shown_path} for the store's data"))?;
            }
            record(path, is_standalone)
        }
    }
}

/// Returns the folders of a store's databases.
fn databases(is_standalone: bool) -> &'static [&'static str] {
    if is_standalone { &[KV_DIR] } else { &[KV_DIR, RAFT_DIR] }
}

/// Fails if a database of the store at `path` has gone. Opening it would create an empty one.
fn check_databases(path: &Path, is_standalone: bool) -> Result<()> {
    for database in databases(is_standalone).iter().map(|name| path.join(name)) {
        if !exists(&database.join("data"))? && !exists(&database.join(CREATION_MARKER))? {
            let remedy = match is_standalone {
                true => format!("delete {} to start without data", path.join(PURPOSE_FILE).display()),
                false => "replace the store if the database is lost (docs/src/recover-store.md)".to_owned(),
            };
            let message =
                format!("the database in {} is missing: mount its disk, or {remedy}", database.display());
            bail!(io::Error::new(UNMOUNTED, message));
        }
    }
    Ok(())
}

/// Checks that a standalone server has not opened the data of a cluster member. `kvdb` is the database in the
/// data directory `path`, and must not contain a store identity. This check works even if the directory lacks
/// the marker file `purpose`, which normally says what kind of store it belongs to.
///
/// # Errors
/// The database belongs to a member of a cluster, or cannot be read.
pub fn check_standalone(path: &Path, kvdb: &dyn Engine) -> Result<()> {
    if states::load_store_ident(kvdb)?.is_some() {
        bail!(cluster_directory_error(path));
    }
    Ok(())
}

fn cluster_directory_error(path: &Path) -> String {
    format!(
        "{} belongs to a store of a cluster, and a standalone store would change its replicas without going \
         through Raft: leave out --standalone, or choose another --path",
        path.display()
    )
}

/// Marks the data directory `path` as that of a standalone store or of a cluster member, by writing that kind
/// and the current format version to the file `purpose` in it. Also closes the data to other users.
pub(crate) fn record(path: &Path, is_standalone: bool) -> Result<()> {
    // Earlier releases created these for all users to read.
    [KV_DIR, RAFT_DIR, SNAP_DIR].into_iter().for_each(|name| deny_other_users(&path.join(name)));
    let file = path.join(PURPOSE_FILE);
    let text = format!("{}{DIRECTORY_FORMAT}\n", if is_standalone { STANDALONE } else { CLUSTER });
    if fs::read(&file).is_ok_and(|recorded| recorded == text.as_bytes()) {
        return Ok(());
    }
    let written =
        fs::create_dir_all(path).and_then(|()| replace_file(path, PURPOSE_FILE, "purpose.tmp", text));
    written.with_context(|| {
        format!(
            "cannot use the directory {} for the store's data: writing its file `purpose` failed",
            path.display()
        )
    })
}
