//! Reads and keeps the files that an execution left on its node, one piece at a time.

use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::Range;
use std::path::Path;

use cluster::Node;
use systems::secrets::mask_before_cut;

use super::junit::TestResults;
use super::script::{OUTPUT, OUTPUT_DIR};

/// Only the end of a longer file is kept, which is where an error is.
const FILE_BYTES_MAX: u64 = 64 << 20;
const TAIL_BYTES: u64 = 1 << 20;
/// How far a secret may reach on either side of a cut.
const CUT_MARGIN_BYTES: u64 = 256 << 10;

pub(super) struct ExecutionFiles<'n> {
    node: &'n Node,
    /// Each file's path relative to the execution's directory, and its length.
    files: Vec<(String, u64)>,
}

impl ExecutionFiles<'_> {
    pub async fn list(node: &Node) -> ExecutionFiles<'_> {
        let all = node.sizes("").await.unwrap_or_default();
        let dir = format!("{OUTPUT_DIR}/");
        let files = all
            .iter()
            .filter_map(|(path, len)| Some((path.strip_prefix(&dir)?.to_owned(), *len)));
        ExecutionFiles {
            node,
            files: files.collect(),
        }
    }

    pub async fn tests(&self) -> TestResults {
        let mut tests = TestResults::default();
        for (name, len) in self.files.iter().filter(|it| it.0.ends_with(".xml")) {
            let mut content = Vec::new();
            match self
                .copy(name, 0..FILE_BYTES_MAX.min(*len), &mut content)
                .await
            {
                Ok(()) => tests.read(name, &content),
                Err(_) => tests.unreadable = Some(name.clone()),
            }
        }
        tests
    }

    /// The end of what the command printed.
    pub async fn output(&self) -> Option<String> {
        let (_, len) = self.files.iter().find(|it| it.0 == OUTPUT)?;
        let mut text = Vec::new();
        self.copy_end(OUTPUT, len.saturating_sub(TAIL_BYTES)..*len, &mut text)
            .await
            .ok()?;
        Some(String::from_utf8_lossy(&text).into_owned())
    }

    pub async fn store(&self, dir: &Path) -> io::Result<()> {
        for (name, len) in &self.files {
            let path = dir.join(name);
            fs::create_dir_all(path.parent().unwrap_or(dir))?;
            self.copy_end(
                name,
                len.saturating_sub(FILE_BYTES_MAX)..*len,
                &mut File::create(path)?,
            )
            .await?;
        }
        Ok(())
    }

    /// Copies the last bytes of a file, and masks a secret inside which they begin.
    async fn copy_end(&self, name: &str, bytes: Range<u64>, to: &mut impl Write) -> io::Result<()> {
        let from = bytes.start.saturating_sub(CUT_MARGIN_BYTES);
        let mut around = Vec::new();
        let until = bytes.end.min(bytes.start + CUT_MARGIN_BYTES);
        self.copy(name, from..until, &mut around).await?;
        let cut = around.len().min((bytes.start - from) as usize);
        mask_before_cut(&mut around, cut);
        to.write_all(&around[cut..])?;
        self.copy(name, from + around.len() as u64..bytes.end, to)
            .await
    }

    async fn copy(&self, name: &str, mut bytes: Range<u64>, to: &mut impl Write) -> io::Result<()> {
        let path = format!("{OUTPUT_DIR}/{name}");
        while !bytes.is_empty() {
            let chunk = self
                .node
                .fetch_from(&path, bytes.start)
                .await
                .map_err(io::Error::other)?;
            if chunk.is_empty() {
                break;
            }
            to.write_all(&chunk)?;
            bytes.start += chunk.len() as u64;
        }
        Ok(())
    }
}
