//! The process, under the names that every exporter gives them. Linux tells of it in `/proc`; elsewhere there is nothing.

use super::{Family, Value};
use std::{
    env::consts::{ARCH, OS},
    fs, io,
    os::unix::fs::FileExt as _,
    sync::OnceLock,
};

/// Linux counts processor time and starts in hundredths of a second, whatever its own tick.
const TICKS_PER_SECOND: f64 = 100.0;

/// What the operating system reports about this process.
pub(super) fn families() -> Vec<Family> {
    read().unwrap_or_default()
}

/// The operating system and the processor, such as `Linux x86_64`.
pub fn platform() -> String {
    format!("{}{} {ARCH}", OS[..1].to_uppercase(), &OS[1..])
}

/// Resident memory of this process in bytes, where the operating system reports it.
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    // A node asks up to 25 times a second. The kernel takes much longer to write `status`, or to open the file again.
    static FILE: OnceLock<fs::File> = OnceLock::new();
    let open = || fs::File::open("/proc/self/statm").ok().map(|file| FILE.get_or_init(|| file));
    let mut text = [0; 128];
    let length = FILE.get().or_else(open)?.read_at(&mut text, 0).ok()?;
    let pages = str::from_utf8(&text[..length]).ok()?;
    Some(pages.split(' ').nth(1)?.parse::<u64>().ok()? * rustix::param::page_size() as u64)
}

/// Processor time of this process in user and in system mode.
pub fn cpu_seconds() -> Option<(f64, f64)> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let seconds = |place| Some(field(&stat, place).ok()? as f64 / TICKS_PER_SECOND);
    seconds(14).zip(seconds(15))
}

fn read() -> io::Result<Vec<Family>> {
    let status = fs::read_to_string("/proc/self/status")?;
    let stat = fs::read_to_string("/proc/self/stat")?;
    let booted = number(&fs::read_to_string("/proc/stat")?, "btime")? as f64;
    let open_files = fs::read_dir("/proc/self/fd")?.count() as u64;
    let seconds = |place| Ok::<_, io::Error>(field(&stat, place)? as f64 / TICKS_PER_SECOND);
    let mut families = vec![
        Family::counter("process_cpu_seconds", "Time on processors, in user and system mode")
            .value(Value::Real(seconds(14)? + seconds(15)?)),
        Family::gauge("process_resident_memory_bytes", "Memory in use").value(kibibytes(&status, "VmRSS:")?),
        Family::gauge("process_virtual_memory_bytes", "Address space in use")
            .value(kibibytes(&status, "VmSize:")?),
        Family::gauge("process_open_fds", "File descriptors open").value(open_files),
        Family::gauge("process_start_time_seconds", "When the process started, in Unix time")
            .value(Value::Real(booted + seconds(22)?)),
        Family::gauge("process_threads", "Threads").value(number(&status, "Threads:")?),
    ];
    // `unlimited` is no number, and no metric.
    if let Ok(limit) = number(&fs::read_to_string("/proc/self/limits")?, "Max open files") {
        families.push(Family::gauge("process_max_fds", "File descriptors allowed").value(limit));
    }
    Ok(families)
}

fn kibibytes(text: &str, name: &str) -> io::Result<u64> {
    Ok(number(text, name)? << 10)
}

/// The first number on the line that begins with `name`.
fn number(text: &str, name: &str) -> io::Result<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name));
    parsed(rest.and_then(|rest| rest.split_whitespace().next()))
}

/// A field of `/proc/self/stat`, as proc(5) counts them. The second is the command's name, which may hold anything.
fn field(stat: &str, place: usize) -> io::Result<u64> {
    let after_name = stat.rsplit_once(')').map(|(_, rest)| rest);
    parsed(after_name.and_then(|rest| rest.split_whitespace().nth(place - 3)))
}

fn parsed(text: Option<&str>) -> io::Result<u64> {
    text.and_then(|text| text.parse().ok()).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_spaces_and_brackets_shifts_no_field() {
        let stat = "7 (a) S (b) R 1 2 3 4 5 6 7 8 9 10 140 150 16 17 18 19 20 21 2200 23";
        assert_eq!([14, 15, 22].map(|place| field(stat, place).unwrap()), [140, 150, 2200]);
        assert!(field(stat, 40).is_err());
    }

    #[test]
    fn a_number_is_that_of_its_own_line() {
        let limits =
            "Limit            Soft Limit  Hard Limit  Units\nMax open files   400   unlimited   files\n";
        assert_eq!(number(limits, "Max open files").unwrap(), 400);
        assert!(number(limits, "Limit").is_err());
        assert_eq!(kibibytes("VmSize:\t 9 kB\nVmRSS:\t 3 kB\n", "VmRSS:").unwrap(), 3 << 10);
    }
}
