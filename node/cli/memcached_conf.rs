//! Pure: says for each option of a `memcached.conf` what Shoal has in its place. It repeats only values that it understands.

use crate::{
    foreign_conf::{Line, UNKNOWN, listen, max_memory, numbered, setting},
    settings::ByteSize,
};
use std::net::SocketAddr;

/// The letter and the long name of each option that is known.
const NAMES: &[(&str, &str)] = &[
    ("-l", "--listen"),
    ("-p", "--port"),
    ("-m", "--memory-limit"),
    ("-M", "--disable-evictions"),
    ("-c", "--conn-limit"),
    ("-t", "--threads"),
    ("-S", "--enable-sasl"),
    ("-Y", "--auth-file"),
    ("-Z", "--enable-ssl"),
    ("-o", "--extended"),
    ("-I", "--max-item-size"),
    ("-f", "--slab-growth-factor"),
    ("-n", "--slab-min-size"),
    ("-U", "--udp-port"),
    ("-s", "--unix-socket"),
    ("-d", "--daemon"),
    ("-P", "--pidfile"),
    ("-u", "--user"),
    ("-v", "--verbose"),
];

/// `None` unless most lines are options, as in the file of Debian's package.
pub(crate) fn translate(text: &str) -> Option<Vec<Line>> {
    let options = numbered(text).flat_map(|(number, line)| split(line).map(move |it| (number, option(it))));
    let options = Vec::from_iter(options);
    let last = |wanted| options.iter().rfind(|(_, (name, _))| *name == wanted).map(|(_, (_, value))| *value);
    // memcached listens on the addresses of all these lines.
    let hosts =
        Vec::from_iter(options.iter().filter(|(_, (name, _))| *name == "-l").map(|(_, (_, value))| *value));
    let hosts = if hosts.is_empty() { "0.0.0.0".into() } else { hosts.join(",") };
    let port = last("-p").unwrap_or("11211");
    let listen = listen("memcached", hosts.split(',').map(|host| address(host.trim(), port)));
    let known = options.iter().filter(|(_, (name, _))| name.starts_with('-')).count();
    (2 * known >= options.len().max(1)).then(|| {
        Vec::from_iter(options.iter().map(|(line, (name, value))| Line {
            line: *line,
            directive: (*name).to_owned(),
            shoal: counterpart(name, value, &listen),
        }))
    })
}

/// The options of a line without its comment. Debian's script passes each line to a shell, so one may have several.
fn split(line: &str) -> impl Iterator<Item = &str> {
    let line = line.split('#').next().unwrap_or(line);
    let is_start = move |at: &usize| line.starts_with('-') && line[..*at].ends_with([' ', '\t']);
    let ends = line.match_indices('-').map(|(at, _)| at).filter(is_start).chain([line.len()]);
    ends.scan(0, move |start, end| Some(line[std::mem::replace(start, end)..end].trim_end()))
}

/// The letter of an option, and its value. The name is empty if `line` is no option.
fn option(line: &str) -> (&str, &str) {
    let (word, value) = line.split_once([' ', '\t', '=']).unwrap_or((line, ""));
    match NAMES.iter().find(|(_, long)| *long == word) {
        Some((letter, _)) => (letter, value.trim()),
        None if word == "logfile" => (word, ""),
        None if line.as_bytes().get(..2).is_some_and(|it| it[0] == b'-' && it[1].is_ascii_alphabetic()) => {
            (&line[..2], line[2..].trim())
        }
        None => ("", ""),
    }
}

fn counterpart(name: &str, value: &str, listen: &str) -> String {
    let number = value.parse::<u32>().ok();
    let advice = match name {
        "-l" | "-p" => listen,
        "-m" => return max_memory(number.map(|it| ByteSize(u64::from(it) << 20))),
        "-c" => return setting("max_clients", number.map(|it| it.to_string())),
        "-M" => return setting("eviction_policy", Some("noeviction".into())),
        "-t" => "none needed: a node uses all cores, unless it runs with --threads",
        "-S" | "-Y" => "set password_file or tokens_file",
        "-Z" => "set tls_cert_file and tls_key_file",
        "-o" if value.contains("ext_path") => "set flash_dir and flash_size",
        "-I" => "no setting: a value may have up to 8 MiB, and larger ones are refused",
        "-f" | "-n" => "none needed",
        "-U" if value == "0" => "none needed",
        "-U" | "-s" => "not supported",
        "-d" | "-P" | "-u" => "none needed: a node runs in the foreground, as the user who starts it",
        "-v" => "set log",
        "logfile" => "none needed: a node logs to standard error",
        _ => UNKNOWN,
    };
    advice.into()
}

/// A `host` may name its own port.
fn address(host: &str, port: &str) -> Option<SocketAddr> {
    let host = host.replace("localhost", "127.0.0.1");
    let with_port = || Some(SocketAddr::new(host.trim_matches(['[', ']']).parse().ok()?, port.parse().ok()?));
    host.parse().ok().or_else(with_port).filter(|it| it.port() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_settings_in_each_of_their_spellings() {
        let text =
            "# ours\r\n-d\r\n-m 2048\n-c4096\n--listen=127.0.0.1,10.0.0.1\n-p 11212\n-M\nhunter2\n-m much";
        let lines = translate(text).unwrap();
        let listen = r#"memcached = "10.0.0.1:11212" # a node listens on only one of these addresses"#;
        assert_eq!(
            Vec::from_iter(lines[1..].iter().map(|it| (it.line, &*it.directive, &*it.shoal))),
            [
                (3, "-m", r#"max_memory = "2GiB""#),
                (4, "-c", r#"max_clients = "4096""#),
                (5, "-l", listen),
                (6, "-p", listen),
                (7, "-M", r#"eviction_policy = "noeviction""#),
                (8, "", UNKNOWN),
                (9, "-m", "set max_memory; Shoal cannot take this value"),
            ]
        );
    }

    #[test]
    fn each_option_of_a_line_is_answered() {
        let lines = translate("-d\t-m 512  --conn-limit=2048 -l ::1 -l ::1 # not -M\nhunter2 -x").unwrap();
        let named = Vec::from_iter(lines.iter().map(|it| (it.line, &*it.directive)));
        assert_eq!(named, [(1, "-d"), (1, "-m"), (1, "-c"), (1, "-l"), (1, "-l"), (2, "")]);
        assert_eq!(lines[1].shoal, r#"max_memory = "512MiB""#);
        assert_eq!(lines[3].shoal, r#"memcached = "[::1]:11211""#);
    }

    #[test]
    fn several_lines_of_addresses_count_as_one_list() {
        let lines = translate("-l 127.0.0.1\n-l ::1").unwrap();
        let listen = r#"memcached = "127.0.0.1:11211" # a node listens on only one of these addresses"#;
        assert_eq!(lines[1].shoal, listen);
    }

    #[test]
    fn each_translation_is_a_value_that_a_node_takes() {
        for (memcached, shoal) in [
            ("-l [::1]", r#"memcached = "[::1]:11211""#),
            ("-l ::", r#"memcached = "[::]:11211""#),
            ("-l [::1]:5000", r#"memcached = "[::1]:5000""#),
            ("-l localhost:5000\n-p 0", r#"memcached = "127.0.0.1:5000""#),
            ("-l cache.example", "set memcached; Shoal cannot take this value"),
            ("-m 64 # megabytes", r#"max_memory = "64MiB""#),
            ("-m 8", r#"max_memory = "16MiB" # a node needs at least this much"#),
        ] {
            assert_eq!(translate(memcached).unwrap()[0].shoal, shoal);
        }
    }

    #[test]
    fn other_files_are_no_memcached_conf() {
        for text in ["", "logfile x", "port 6379\nmaxmemory 1gb", "zone = a\nseed = b\n-m 1"] {
            assert!(translate(text).is_none(), "{text}");
        }
    }
}
