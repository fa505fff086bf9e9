//! Small images that are built from files of this host.

use std::fs;

use super::docker;
use crate::files::write_executable;
use crate::support::{program_command, run_to_exit};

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
            let ldd = run_to_exit(&mut program_command(&root, "ldd", &[name])).stdout;
            // Only the loader's cache names the libraries outside its default directories.
            for path in ldd
                .split_whitespace()
                .chain([*name, "/etc/ld.so.cache"])
                .filter(|word| word.starts_with('/'))
            {
                write_executable(&root, &path[1..], fs::read(path).unwrap());
            }
        }
        for (path, content) in files {
            write_executable(&root, path, content);
        }
        let archive = dir.path().join("image.tar").display().to_string();
        let tar = run_to_exit(&mut program_command(&root, "tar", &["-cf", &archive, "."]));
        assert_eq!(tar.code, 0, "{}", tar.stderr);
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
