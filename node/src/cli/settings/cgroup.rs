//! The memory limit of the process's control group, and the `max_memory` that fits it.

use shoal_node::limits::MIN_MEMORY_BYTES;
use std::{fs, path::Path};

/// Memory for the program and its clients' buffers.
const RESERVE: u64 = 512 << 20;

/// The lowest limit of the process's group and its ancestors, from the files below `root`.
pub(super) fn memory_limit(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let limit = groups.lines().filter_map(|line| limit_of(root, line)).min()?;
    // A limit above the machine's memory limits nothing. Version 1 writes "no limit" in this way.
    (limit < machine_memory(root)?).then_some(limit)
}

/// The inverse of "limit the process to 1.5 × `max_memory` + 512 MiB", or a quarter of a small limit.
pub(super) fn max_memory(limit: u64) -> u64 {
    (limit.saturating_sub(RESERVE) / 3 * 2).max(limit / 4).max(MIN_MEMORY_BYTES)
}

/// The limit in one hierarchy, from a line `id:controllers:path`.
fn limit_of(root: &Path, line: &str) -> Option<u64> {
    let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
    let (mount, file) = match controllers {
        "" => ("sys/fs/cgroup", "memory.max"),
        "memory" => ("sys/fs/cgroup/memory", "memory.limit_in_bytes"),
        _ => return None,
    };
    let read = |group: &Path| fs::read_to_string(root.join(mount).join(group).join(file)).ok();
    // The last ancestor is the mount itself, where a container sees its own group.
    Path::new(group).ancestors().filter_map(|group| read(group)?.trim().parse().ok()).min()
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
    fn the_store_leaves_room_for_the_rest() {
        let fitted = [32, 512, 2048, 65536].map(|mib| max_memory(mib << 20) >> 20);
        assert_eq!(fitted, [16, 128, 1024, 43349]);
    }

    #[test]
    fn a_limit_replaces_only_the_default() {
        let root = machine("0::/", &[("memory.max", "536870912")]);
        let fitted = |values| {
            let layers = Layers::read(&Flags { config: None, values }, &BTreeMap::new()).unwrap();
            let layers = layers.within_cgroup_below(root.path());
            [layers.value("max_memory"), layers.origin("max_memory")]
        };
        assert_eq!(fitted(BTreeMap::new()), ["128MiB", "cgroup limit of 512MiB"]);
        assert_eq!(fitted([("max_memory", "1GiB".to_owned())].into()), ["1GiB", "--max-memory"]);
    }
}
