//! Copies the `.proto` files to `OUT_DIR`, and passes that location to the build scripts of dependent packages
//! as `DEP_TINYKV_PROTO_INCLUDE`. A path into the source tree would go stale, because cargo reuses this
//! script's output after the tree has moved.

use std::error::Error;
use std::path::Path;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let include = Path::new(&std::env::var("OUT_DIR")?).join("include");
    std::fs::create_dir_all(&include)?;
    for entry in std::fs::read_dir("proto")? {
        let path = entry?.path();
        if let Some(name) = path.file_name().filter(|_| path.extension() == Some("proto".as_ref())) {
            std::fs::write(include.join(name), std::fs::read(&path)?)?;
        }
    }
    println!("cargo:include={}", include.display());
    Ok(())
}
