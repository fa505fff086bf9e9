//! Links OpenSSL statically if a static library is available, because the executable also runs as
//! the agent on nodes that may lack OpenSSL. The linker uses the first match, so the search
//! directory created here holds only static libraries.

use std::error::Error;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_FEATURE_SSH").is_none() {
        return Ok(());
    }
    let dir = PathBuf::from(std::env::var("OUT_DIR")?).join("static");
    let _ = std::fs::remove_dir_all(&dir);
    std::fs::create_dir_all(&dir)?;
    for library in ["libssl.a", "libcrypto.a", "libz.a"] {
        #[expect(
            clippy::disallowed_methods,
            reason = "no node exists while this is built"
        )]
        let output = Command::new("cc")
            .arg(format!("-print-file-name={library}"))
            .output();
        // For a missing library, `cc` prints the bare name; the shared one is linked instead.
        let path = output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
        if let Ok(path) = path.as_deref().map(Path::new)
            && path.is_absolute()
        {
            symlink(path, dir.join(library))?;
        }
    }
    println!("cargo:rustc-link-search=native={}", dir.display());
    Ok(())
}
