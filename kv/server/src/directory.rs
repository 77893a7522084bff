//! What a store's directory is for: a store of a cluster, or a standalone store.
//!
//! A standalone store in a replica's directory would change that replica behind Raft's back. So the file `purpose`
//! records the use, and is checked before any database is opened or created.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::Path;

use anyhow::{Context, Result, bail};
use kv::engine::Engine;
use kv::raftstore::meta::states;

use runtime::disk::{KV_DIR, RAFT_DIR, SNAP_DIR};

/// The file that records the purpose.
const FILE: &str = "purpose";
/// Its content for a store of a cluster.
const CLUSTER: &str = "tinykv store of a cluster, directory format 1\n";
/// Its content for a standalone store.
const STANDALONE: &str = "tinykv standalone store, directory format 1\n";

/// Checks that `path` may be used with or without `--standalone`, and records that use.
///
/// # Errors
/// The directory is for something else, and nothing has changed; or the file system's.
pub fn claim(path: &Path, is_standalone: bool) -> Result<()> {
    let (file, shown) = (path.join(FILE), path.display());
    if path.join("scheduler.lock").exists() && path.join("version").exists() {
        bail!("{shown} belongs to a scheduler: give the store a directory of its own");
    }
    if path.join("data/db").is_dir() {
        bail!("{shown} is one database of a store: give --path the directory above it");
    }
    let recorded = match fs::read(&file) {
        Err(error) if [ErrorKind::NotFound, ErrorKind::NotADirectory].contains(&error.kind()) => None,
        read => Some(read.with_context(|| format!("cannot read {}", file.display()))?),
    };
    match recorded.as_deref().map(String::from_utf8_lossy).as_deref() {
        Some(CLUSTER) if is_standalone => bail!(in_replica(path)),
        Some(STANDALONE) if !is_standalone => {
            bail!("{shown} belongs to a standalone store: add --standalone, or choose another --path")
        }
        Some(CLUSTER | STANDALONE) => Ok(()),
        Some(_) => bail!("{} is damaged, or a newer version wrote it", file.display()),
        // Earlier versions wrote no such file. Only a store of a cluster has snapshots, and otherwise the identity
        // in kvdb decides.
        None if is_standalone && path.join(SNAP_DIR).exists() => bail!(in_replica(path)),
        None if path.join(KV_DIR).exists() || path.join(RAFT_DIR).exists() => Ok(()),
        None => record(path, is_standalone).with_context(|| format!("cannot use the directory {shown}")),
    }
}

/// Checks that the kvdb of a standalone store is not a replica's, whatever its directory says.
///
/// # Errors
/// It is; or the engine's.
pub fn check_standalone(path: &Path, kvdb: &dyn Engine) -> Result<()> {
    if states::load_store_ident(kvdb)?.is_some() {
        bail!(in_replica(path));
    }
    Ok(())
}

fn in_replica(path: &Path) -> String {
    format!(
        "{} belongs to a store of a cluster, and a standalone store would change its replicas: leave out \
         --standalone, or choose another --path",
        path.display()
    )
}

fn record(path: &Path, is_standalone: bool) -> std::io::Result<()> {
    fs::create_dir_all(path)?;
    let temporary = path.join(FILE).with_extension("tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(if is_standalone { STANDALONE } else { CLUSTER }.as_bytes())?;
    file.sync_all()?;
    fs::rename(temporary, path.join(FILE))?;
    File::open(path)?.sync_all()
}
