//! The format of a snapshot file.
//!
//! ```text
//! header   "TinyKVs", version (one ASCII digit), region, term, index (u64 each), CRC32 of these
//! block    kind (u8), length (u32), CRC32 of kind, length and contents (u32), contents
//! block    …
//! end      a block of kind 255; contents: `SnapshotMeta`
//! ```
//!
//! A block of kind *i* holds key-value pairs of the *i*-th data column family. Each pair is encoded as key
//! length (u32), value length (u32), key and value. Column families appear in order, and the keys within each
//! are sorted. All numbers are big-endian.
//!
//! A block is small enough to process in memory, and its checksum is verified before any of its pairs is
//! used. For each column family, `SnapshotMeta` holds the total length and the CRC32 of the contents of its
//! blocks. Nothing may follow the end block.
//!
//! Every version must keep the layout of the header, so that a reader can tell a newer file from a damaged
//! one.

use std::io::{self, Read};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use proto::raft_serverpb::{SnapshotCfFile, SnapshotMeta};

use super::files::SnapFile;
use super::{Error, Result, SnapKey};
use crate::engine::Cf;

const MAGIC: &[u8; 7] = b"TinyKVs";
/// The version of the snapshot file format that this program writes. It cannot read files of a higher
/// version.
const VERSION: u8 = 1;
const HEADER_BYTES: usize = 8 + 3 * 8 + 4;
const BLOCK_HEADER_BYTES: usize = 1 + 4 + 4;
const END: u8 = u8::MAX;

/// The size in bytes at which a block is written. The last pair may take a block beyond this size.
const BLOCK_BYTES: usize = 64 << 10;

/// Writes a snapshot file, block by block.
pub(super) struct FileWriter {
    file: Box<dyn SnapFile>,
    name: String,
    totals: Totals,
    block: BytesMut,
    cf: usize,
    bytes: u64,
}

impl FileWriter {
    /// Creates a writer, and writes the header for the snapshot `key`.
    pub(super) fn new(file: Box<dyn SnapFile>, name: &str, key: &SnapKey) -> Result<FileWriter> {
        let mut writer = FileWriter {
            file,
            name: name.to_owned(),
            totals: Totals::default(),
            block: BytesMut::new(),
            cf: 0,
            bytes: 0,
        };
        let header = encode_header(key, VERSION);
        writer.append(&header)?;
        Ok(writer)
    }

    /// Appends a key-value pair. Column families must be written in the order of [`Cf::DATA`].
    pub(super) fn put(&mut self, cf: Cf, key: &[u8], value: &[u8]) -> Result<()> {
        let cf = Cf::DATA
            .iter()
            .position(|data| *data == cf)
            .expect("a snapshot contains only the data column families");
        assert!(cf >= self.cf, "column families must be written in the order of Cf::DATA");
        if cf != self.cf {
            self.flush()?;
            self.cf = cf;
        }
        self.block.put_u32(length(key));
        self.block.put_u32(length(value));
        self.block.put_slice(key);
        self.block.put_slice(value);
        if self.block.len() >= BLOCK_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    /// Writes the end block and fsyncs the file. Returns the size and checksum of each column family, and the
    /// file's length in bytes.
    pub(super) fn finish(mut self) -> Result<(SnapshotMeta, u64)> {
        self.flush()?;
        let meta = self.totals.meta();
        self.write_block(END, &meta.encode_to_vec())?;
        self.file.sync().map_err(Error::io(&self.name))?;
        Ok((meta, self.bytes))
    }

    fn flush(&mut self) -> Result<()> {
        if self.block.is_empty() {
            return Ok(());
        }
        let contents = self.block.split();
        self.totals.add(self.cf, &contents);
        self.write_block(self.cf as u8, &contents)
    }

    fn write_block(&mut self, kind: u8, contents: &[u8]) -> Result<()> {
        let mut header = BytesMut::with_capacity(BLOCK_HEADER_BYTES);
        header.put_u8(kind);
        header.put_u32(length(contents));
        header.put_u32(block_crc(kind, contents));
        self.append(&header)?;
        self.append(contents)
    }

    fn append(&mut self, data: &[u8]) -> Result<()> {
        self.bytes += data.len() as u64;
        self.file.append(data).map_err(Error::io(&self.name))
    }
}

/// One block of a snapshot file, which holds key-value pairs of one column family.
#[derive(Debug)]
pub struct Block {
    /// The column family of the pairs.
    pub cf: Cf,
    /// The key-value pairs, in key order.
    pub pairs: Vec<(Bytes, Bytes)>,
}

/// Reads a snapshot file block by block, and verifies its structure and checksums.
pub struct SnapReader {
    file: Box<dyn Read + Send>,
    name: String,
    totals: Totals,
    cf: usize,
    meta: Option<SnapshotMeta>,
}

impl SnapReader {
    /// Creates a reader, and checks that the file's header matches the snapshot `key`.
    pub(super) fn new(file: Box<dyn Read + Send>, name: &str, key: &SnapKey) -> Result<SnapReader> {
        let mut reader =
            SnapReader { file, name: name.to_owned(), totals: Totals::default(), cf: 0, meta: None };
        let header = reader.take(HEADER_BYTES)?;
        let version = header[MAGIC.len()].saturating_sub(b'0');
        if version > VERSION && header == encode_header(key, version) {
            let reason = format!(
                "the file has format {version}, and this program knows formats up to {VERSION}: use a newer \
                 release"
            );
            return Err(Error::io(name)(io::Error::new(io::ErrorKind::Unsupported, reason)));
        }
        if header != encode_header(key, VERSION) {
            return Err(reader.corrupt(format!("the file's header does not match the snapshot of {key}")));
        }
        Ok(reader)
    }

    /// Reads and verifies the next block. Returns `None` at the end of the file, after checking that the file
    /// is complete.
    ///
    /// # Errors
    /// [`Error::Corrupt`], [`Error::Io`].
    pub fn next_block(&mut self) -> Result<Option<Block>> {
        if self.meta.is_some() {
            return Ok(None);
        }
        let (kind, contents) = self.read_block()?;
        if kind == END {
            self.meta = Some(self.check_end(contents)?);
            return Ok(None);
        }
        let cf = usize::from(kind);
        if cf < self.cf || cf >= Cf::DATA.len() {
            return Err(self.corrupt(format!(
                "a block has the kind {kind}, which stands for an unknown column family or one that is out \
                 of order"
            )));
        }
        self.cf = cf;
        self.totals.add(cf, &contents);
        let pairs = decode_pairs(contents).ok_or_else(|| self.corrupt("a key-value pair is truncated"))?;
        Ok(Some(Block { cf: Cf::DATA[cf], pairs }))
    }

    /// Verifies the rest of the file, and returns the size and checksum of each column family.
    pub(super) fn verify(mut self) -> Result<SnapshotMeta> {
        while self.next_block()?.is_some() {}
        Ok(self.meta.expect("reading the last block sets the metadata"))
    }

    fn read_block(&mut self) -> Result<(u8, Bytes)> {
        let mut header = self.take(BLOCK_HEADER_BYTES)?;
        let (kind, bytes, crc) = (header.get_u8(), header.get_u32(), header.get_u32());
        let contents = self.take(bytes as usize)?;
        if block_crc(kind, &contents) != crc {
            return Err(self.corrupt("the checksum of a block does not match"));
        }
        Ok((kind, contents))
    }

    fn check_end(&mut self, contents: Bytes) -> Result<SnapshotMeta> {
        let meta = SnapshotMeta::decode(contents).map_err(|error| self.corrupt(error.to_string()))?;
        if meta != self.totals.meta() {
            return Err(self.corrupt(
                "the file's total sizes and checksums in its last block do not match its contents",
            ));
        }
        let read = self.file.read(&mut [0]).map_err(Error::io(&self.name))?;
        if read > 0 {
            return Err(self.corrupt("the file has extra bytes after its last block"));
        }
        Ok(meta)
    }

    /// Reads exactly `bytes` bytes. The buffer grows only as data is read, because a corrupt length could be
    /// huge.
    fn take(&mut self, bytes: usize) -> Result<Bytes> {
        let mut taken = Vec::new();
        let read = (&mut self.file).take(bytes as u64).read_to_end(&mut taken);
        match read {
            Ok(read) if read == bytes => Ok(taken.into()),
            Ok(_) => Err(self.corrupt("the file is truncated")),
            Err(source) if source.kind() == io::ErrorKind::UnexpectedEof => {
                Err(self.corrupt("the file is truncated"))
            }
            Err(source) => Err(Error::io(&self.name)(source)),
        }
    }

    fn corrupt(&self, problem: impl Into<String>) -> Error {
        Error::corrupt(&self.name, problem)
    }
}

/// The running length and checksum of each column family's data.
#[derive(Default)]
struct Totals([(u64, crc32fast::Hasher); Cf::DATA.len()]);

impl Totals {
    fn add(&mut self, cf: usize, contents: &[u8]) {
        let (bytes, hasher) = &mut self.0[cf];
        *bytes += contents.len() as u64;
        hasher.update(contents);
    }

    fn meta(&self) -> SnapshotMeta {
        let file = |(cf, (size, hasher)): (&Cf, &(u64, crc32fast::Hasher))| SnapshotCfFile {
            cf: cf.name().to_owned(),
            size: *size,
            checksum: hasher.clone().finalize(),
        };
        SnapshotMeta { cf_files: Cf::DATA.iter().zip(&self.0).map(file).collect() }
    }
}

fn encode_header(key: &SnapKey, version: u8) -> Bytes {
    let mut header = BytesMut::with_capacity(HEADER_BYTES);
    header.put_slice(MAGIC);
    header.put_u8(b'0' + version);
    header.put_u64(key.region_id);
    header.put_u64(key.term);
    header.put_u64(key.index);
    header.put_u32(crc32fast::hash(&header));
    header.freeze()
}

fn block_crc(kind: u8, contents: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&[kind]);
    hasher.update(&length(contents).to_be_bytes());
    hasher.update(contents);
    hasher.finalize()
}

fn decode_pairs(mut contents: Bytes) -> Option<Vec<(Bytes, Bytes)>> {
    let mut pairs = Vec::new();
    while contents.has_remaining() {
        let (key, value) = (contents.try_get_u32().ok()?, contents.try_get_u32().ok()?);
        let mut take = |bytes: u32| {
            let bytes = bytes as usize;
            (bytes <= contents.len()).then(|| contents.split_to(bytes))
        };
        pairs.push((take(key)?, take(value)?));
    }
    Some(pairs)
}

fn length(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("keys, values and blocks are shorter than 4 GiB")
}
