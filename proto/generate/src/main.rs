//! Generates `proto/wire/` and `proto/proto/` from the files in `proto/schema/`: `cargo run -p shoal-generate`.
//!
//! The generated code is kept with its source, so that who builds Shoal builds no compiler for it. A test fails while the
//! two differ.
//!
//! `proto/proto/` has each file under its bare name, for the builds of programs that use those paths. They are whole copies,
//! because a compiler makes no stubs from a file that only imports another.

use anyhow::Result;
use prost::Message as _;
use std::{collections::BTreeMap, fs, path::Path};

/// Each is the package `shoal.NAME.v1`.
const NAMES: [&str; 11] = [
    "ring",
    "replica",
    "region",
    "snapshot",
    "kv",
    "atomic",
    "leases",
    "collections",
    "commands",
    "admin",
    "diagnostics",
];

/// The message that is not generated, and what stands for it.
const RESULTS: (&str, &str) = (".shoal.kv.v1.PipelineResponse", "crate::results::PipelineResponse");

const CRATE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const SCHEMA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../schema");

/// Contents by their paths below `proto/`.
type Files = BTreeMap<String, Vec<u8>>;

fn main() -> Result<()> {
    for (path, content) in generated()? {
        fs::write(Path::new(CRATE).join(path), content)?;
    }
    Ok(())
}

fn generated() -> Result<Files> {
    Ok(code()?.into_iter().chain(with_bare_names()?).collect())
}

fn path(name: &str) -> String {
    format!("shoal/{name}/v1/{name}.proto")
}

fn bare(name: &str) -> String {
    format!("{name}.proto")
}

/// The copies with bare names, and their descriptors.
fn with_bare_names() -> Result<Files> {
    let (directory, mut files) = (tempfile::tempdir()?, Files::new());
    for name in NAMES {
        let source = fs::read_to_string(Path::new(SCHEMA).join(path(name)))?;
        let text = NAMES.iter().fold(source, |text, other| text.replace(&path(other), &bare(other)));
        let text =
            format!("// Generated from proto/schema/{}. New programs use that file.\n\n{text}", path(name));
        fs::write(directory.path().join(bare(name)), &text)?;
        files.insert(format!("proto/{}", bare(name)), text.into());
    }
    let descriptors = protox::compile(NAMES.map(bare), [directory.path()])?;
    files.insert("wire/bare_descriptors.bin".into(), descriptors.encode_to_vec());
    Ok(files)
}

/// The Rust code, and the descriptors.
fn code() -> Result<Files> {
    let protos = NAMES.map(path);
    let descriptors = protox::compile(&protos, [SCHEMA])?;
    let directory = tempfile::tempdir()?;
    let descriptor_path = directory.path().join("descriptors.bin");
    fs::write(&descriptor_path, descriptors.encode_to_vec())?;
    // For simulated builds, into `sim/`.
    tonic_build::configure()
        .out_dir(directory.path())
        .bytes(["."])
        .file_descriptor_set_path(&descriptor_path)
        .extern_path(RESULTS.0, RESULTS.1)
        .emit_rerun_if_changed(false)
        .skip_protoc_run()
        .compile_protos(&protos, &[SCHEMA])?;
    // For real builds, with a codec of our own, which madsim's generator cannot be told.
    tonic_prost_build::configure()
        .out_dir(directory.path())
        .bytes(".")
        .extern_path(RESULTS.0, RESULTS.1)
        .codec_path("crate::codec::BoundedCodec")
        .compile_fds(descriptors)?;
    let mut files = Files::new();
    for part in ["", "sim/"] {
        for entry in fs::read_dir(directory.path().join(part))? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                files.insert(format!("wire/{part}{}", entry.file_name().display()), fs::read(entry.path())?);
            }
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_generated_code_is_that_of_the_proto_files() {
        for (name, content) in generated().unwrap() {
            let kept = fs::read(Path::new(CRATE).join(&name)).unwrap_or_default();
            assert!(kept == content, "proto/{name} is outdated: run cargo run -p shoal-generate");
        }
    }
}
