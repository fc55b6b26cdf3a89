//! Generates `proto/wire/` from the `.proto` files: `cargo run -p shoal-generate`.
//!
//! The generated code is kept with its source, so that who builds Shoal builds no compiler for it. A test fails while the
//! two differ.

use anyhow::Result;
use prost::Message as _;
use std::{collections::BTreeMap, fs, path::Path};

const PROTOS: [&str; 11] = [
    "ring.proto",
    "replica.proto",
    "region.proto",
    "snapshot.proto",
    "kv.proto",
    "atomic.proto",
    "leases.proto",
    "collections.proto",
    "commands.proto",
    "admin.proto",
    "diagnostics.proto",
];

/// The message that is not generated, and what stands for it.
const RESULTS: (&str, &str) = (".shoal.kv.v1.PipelineResponse", "crate::results::PipelineResponse");

fn main() -> Result<()> {
    for (name, content) in generated()? {
        fs::write(Path::new(WIRE).join(name), content)?;
    }
    Ok(())
}

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../proto");
const WIRE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../wire");

/// The files below `proto/wire/` by their names.
fn generated() -> Result<BTreeMap<String, Vec<u8>>> {
    let descriptors = protox::compile(PROTOS, [SOURCE])?;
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
        .compile_protos(&PROTOS, &[SOURCE])?;
    // For real builds, with a codec of our own, which madsim's generator cannot be told.
    tonic_prost_build::configure()
        .out_dir(directory.path())
        .bytes(".")
        .extern_path(RESULTS.0, RESULTS.1)
        .codec_path("crate::codec::BoundedCodec")
        .compile_fds(descriptors)?;
    let mut files = BTreeMap::new();
    for part in ["", "sim/"] {
        for entry in fs::read_dir(directory.path().join(part))? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                files.insert(format!("{part}{}", entry.file_name().display()), fs::read(entry.path())?);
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
            let kept = fs::read(Path::new(WIRE).join(&name)).unwrap_or_default();
            assert!(kept == content, "proto/wire/{name} is outdated: run cargo run -p shoal-generate");
        }
    }
}
