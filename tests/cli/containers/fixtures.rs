//! Small images that are built from files of this host.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::docker;
use crate::support::{Finished, program};

/// An image that is removed when it is dropped.
pub struct TestImage {
    pub name: String,
    pub id: String,
}

impl TestImage {
    /// An image with only these programs of the host and their libraries, these executable files,
    /// and these Dockerfile instructions.
    pub fn build(programs: &[&str], files: &[(&str, &str)], instructions: &[&str]) -> TestImage {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("root");
        fs::create_dir(&root).unwrap();
        for name in programs {
            let ldd = Finished::of(&program(&root, "ldd", &[name]).output().unwrap()).stdout;
            for path in ldd
                .split_whitespace()
                .chain([*name])
                .filter(|word| word.starts_with('/'))
            {
                write_executable(&root.join(&path[1..]), fs::read(path).unwrap());
            }
        }
        for (path, content) in files {
            write_executable(&root.join(path), content);
        }
        let archive = dir.path().join("image.tar").display().to_string();
        assert!(
            program(&root, "tar", &["-cf", &archive, "."])
                .status()
                .unwrap()
                .success()
        );
        let name = format!("schism-test:t{}", dir.path().file_name().unwrap().display());
        let mut args = vec!["import"];
        args.extend(instructions.iter().flat_map(|&line| ["--change", line]));
        args.extend([archive.as_str(), &name]);
        let id = docker(&args)
            .expect("Docker imports the image")
            .trim()
            .to_owned();
        TestImage { name, id }
    }

    pub fn empty() -> TestImage {
        TestImage::build(&[], &[], &[])
    }
}

impl Drop for TestImage {
    fn drop(&mut self) {
        docker(&["rmi", "--force", &self.name]);
    }
}

pub fn write_executable(path: &Path, content: impl AsRef<[u8]>) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
    fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
}
