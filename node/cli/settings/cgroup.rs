//! The memory limit of the process's control group, and the `max_memory` and `client_memory` that fit it.
//!
//! The lowest `memory.max` or `memory.high` of the cgroup and its parents counts. The default of `max_memory` is at least a
//! quarter of it.

use shoal_node::limits::{MIN_MEMORY_BYTES, RESP_CLIENT_BYTES};
use std::{fs, path::Path};

/// Stands for the machine's memory where `/proc` hides it. Version 1 writes "no limit" as a larger number.
const MOST_MEMORY: u64 = 1 << 62;

/// The lowest limit of the process's group and its ancestors, from the files below `root`.
pub(super) fn memory_limit(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let limit = groups.lines().filter_map(|line| limit_of(root, line)).min()?;
    // A limit above the machine's memory limits nothing. In LXC the machine's memory is the limit itself.
    (limit <= machine_memory(root).unwrap_or(MOST_MEMORY)).then_some(limit)
}

/// The inverse of the manual's rule for the memory of the process, or a quarter of a small limit. Keys that may not be evicted need
/// a reserve beyond `max_memory`.
pub(super) fn max_memory(limit: u64, evicts_all_keys: bool) -> u64 {
    let (tenths, beside_mib) = if evicts_all_keys { (12, 384) } else { (15, 512) };
    (limit.saturating_sub(beside_mib << 20).div_ceil(tenths) * 10).max(limit / 4).max(MIN_MEMORY_BYTES)
}

/// The usual default, or a quarter of a small limit. The largest value still fits.
pub(super) fn client_memory(limit: u64) -> u64 {
    (limit / 4).clamp(MIN_MEMORY_BYTES, RESP_CLIENT_BYTES as u64)
}

/// The limit in one hierarchy, from a line `id:controllers:path`.
fn limit_of(root: &Path, line: &str) -> Option<u64> {
    let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
    let limits_in = match controllers {
        "" => limits_v2,
        _ if controllers.split(',').any(|name| name == "memory") => limits_v1,
        _ => return None,
    };
    let mount = root.join("sys/fs/cgroup").join(controllers);
    // The last ancestor is the mount itself, where a container sees its own group.
    Path::new(group).ancestors().flat_map(|group| limits_in(&mount.join(group))).flatten().min()
}

/// Above `memory.high` the kernel throttles a process almost to a stop.
fn limits_v2(group: &Path) -> [Option<u64>; 2] {
    ["memory.max", "memory.high"].map(|file| number(&group.join(file), ""))
}

/// The statistics also tell the limits of ancestors that a container cannot see.
fn limits_v1(group: &Path) -> [Option<u64>; 2] {
    [
        number(&group.join("memory.limit_in_bytes"), ""),
        number(&group.join("memory.stat"), "hierarchical_memory_limit "),
    ]
}

/// The number in the line of `file` that begins with `label`.
fn number(file: &Path, label: &str) -> Option<u64> {
    fs::read_to_string(file).ok()?.lines().find_map(|line| line.strip_prefix(label)?.trim().parse().ok())
}

fn machine_memory(root: &Path) -> Option<u64> {
    let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let kib = text.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"))?;
    kib.trim().parse::<u64>().ok()?.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::{
        super::{Flags, Layers},
        *,
    };
    use std::collections::BTreeMap;

    fn machine(groups: &str, limits: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/meminfo", "MemTotal:       16777216 kB");
        write("proc/self/cgroup", groups);
        for (name, limit) in limits {
            write(&format!("sys/fs/cgroup/{name}"), limit);
        }
        root
    }

    #[test]
    fn the_lowest_limit_counts_in_both_versions() {
        let limit = |groups, limits: &[(&str, &str)]| memory_limit(machine(groups, limits).path());
        let nested = [("a/b/c/memory.max", "max"), ("a/b/memory.max", "9"), ("a/memory.max", "7")];
        assert_eq!(limit("0::/a/b/c", &nested), Some(7));
        assert_eq!(limit("0::/other", &nested), None);
        assert_eq!(limit("0::/", &[("memory.max", "5")]), Some(5));
        let (docker, file) = ("4:memory:/docker/1\n1:cpu:/\n0::/", "memory/memory.limit_in_bytes");
        assert_eq!(limit(docker, &[(file, "3")]), Some(3));
        assert_eq!(limit(docker, &[(file, "9223372036854771712")]), None);
    }

    #[test]
    fn throttling_hidden_ancestors_and_shared_mounts_count_too() {
        let limit = |groups, limits: &[(&str, &str)]| memory_limit(machine(groups, limits).path());
        assert_eq!(limit("0::/a/b", &[("a/b/memory.max", "9"), ("a/memory.high", "7")]), Some(7));
        assert_eq!(limit("0::/a", &[("a/memory.max", "5"), ("a/memory.high", "max")]), Some(5));
        let stat = "cache 1\nhierarchical_memory_limit 6\nhierarchical_memsw_limit 2";
        let hidden = [("memory/memory.limit_in_bytes", "9223372036854771712"), ("memory/memory.stat", stat)];
        assert_eq!(limit("4:memory:/pod/container", &hidden), Some(6));
        assert_eq!(limit("4:cpu,memory:/a", &[("cpu,memory/a/memory.limit_in_bytes", "3")]), Some(3));
    }

    #[test]
    fn a_limit_counts_where_meminfo_shows_it_or_is_hidden() {
        for (text, limit) in [("17179869184", Some(16 << 30)), ("9223372036854771712", None)] {
            let root = machine("4:memory:/", &[("memory/memory.limit_in_bytes", text)]);
            assert_eq!(memory_limit(root.path()), limit);
            fs::remove_file(root.path().join("proc/meminfo")).unwrap();
            assert_eq!(memory_limit(root.path()), limit);
        }
    }

    #[test]
    fn the_store_leaves_room_for_the_rest() {
        let fitted =
            |evicts_all_keys| [32, 512, 2048, 65536].map(|mib| max_memory(mib << 20, evicts_all_keys) >> 20);
        assert_eq!([false, true].map(fitted), [[16, 128, 1024, 43349], [16, 128, 1386, 54293]]);
    }

    #[test]
    fn a_limit_replaces_only_the_default() {
        let root = machine("0::/", &[("memory.max", "536870912")]);
        let fitted = |values| {
            let layers = Layers::read(&Flags { config: None, values }, &BTreeMap::new()).unwrap();
            let layers = layers.within_cgroup_below(root.path());
            assert_eq!(layers.value("client_memory"), "128MiB");
            [layers.value("max_memory"), layers.origin("max_memory")]
        };
        assert_eq!(fitted(BTreeMap::new()), ["128MiB", "cgroup limit of 512MiB"]);
        assert_eq!(fitted([("max_memory", "1GiB".to_owned())].into()), ["1GiB", "--max-memory"]);
    }
}
