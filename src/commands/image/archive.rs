//! Writes the image of the agents' pods as the archive that `docker save` would write.

use std::fs::File;
use std::io::{self, Seek};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use records::results::digest_of_stream;
use serde_json::json;

/// Writes the root file system `root` and, at `executable`, the running program.
pub(super) fn write(path: &Path, image: &str, root: File, executable: &str) -> io::Result<()> {
    let mut own = tar::Builder::new(tempfile::tempfile()?);
    // Container runtimes do not read sparse entries.
    own.sparse(false);
    let name = executable.trim_start_matches('/');
    own.append_file(name, &mut File::open("/proc/self/exe")?)?;

    let new = tempfile::NamedTempFile::new_in(".")?;
    let mut archive = tar::Builder::new(new);
    let mut digests = Vec::new();
    archive.sparse(false);
    let layers = ["root.tar", "schism.tar"];
    for (name, mut layer) in layers.into_iter().zip([root, own.into_inner()?]) {
        layer.rewind()?;
        digests.push(format!("sha256:{}", digest_of_stream(&mut layer)?));
        layer.rewind()?;
        archive.append_file(name, &mut layer)?;
    }
    let config = json!({
        "architecture": if cfg!(target_arch = "x86_64") { "amd64" } else { "arm64" },
        "os": "linux",
        "config": { "Cmd": ["sleep", "infinity"], "Env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin"] },
        "rootfs": { "type": "layers", "diff_ids": digests },
    });
    let manifest = json!([{ "Config": "config.json", "RepoTags": [image], "Layers": layers }]);
    for (name, content) in [("config.json", config), ("manifest.json", manifest)] {
        let content = content.to_string();
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        archive.append_data(&mut header, name, content.as_bytes())?;
    }
    let file = archive.into_inner()?.persist_noclobber(path)?;
    file.set_permissions(PermissionsExt::from_mode(0o644))
}
