//! The first line of a source: `#!lua flags=no-writes` or `#!lua name=library`.

use super::{ProgramError, refusal};

/// The flags that Redis knows. Only the first two have an effect.
pub(super) const FLAGS: [&str; 5] =
    ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];
pub(super) const ALLOW_OOM: &str = FLAGS[1];

/// The kind of a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Script,
    Library,
}

impl Kind {
    /// The name of the source in errors.
    pub(super) fn file(self) -> &'static str {
        match self {
            Self::Script => "user_script",
            Self::Library => "user_function",
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Header {
    pub(super) no_writes: bool,
    pub(super) allows_oom: bool,
    pub(super) name: Option<String>,
}

impl Header {
    pub(super) fn of(source: &[u8], kind: Kind) -> Result<Option<Self>, ProgramError> {
        let (line, _) = split(source);
        if line.is_empty() {
            return Ok(None);
        }
        let line = String::from_utf8_lossy(line);
        let mut words = line.split_ascii_whitespace();
        let Some(engine) = words.next().and_then(|word| word.strip_prefix("#!")) else { return Ok(None) };
        if !engine.eq_ignore_ascii_case("lua") {
            return Err(refusal(match kind {
                Kind::Script => format!("Unexpected engine in script shebang: #!{engine}"),
                Kind::Library => format!("Engine '{engine}' not found"),
            }));
        }
        let mut header = Self::default();
        for word in words {
            match (kind, word.split_once('=')) {
                (Kind::Script, Some(("flags", flags))) => header.set_flags(flags)?,
                (Kind::Script, _) => return Err(refusal(format!("Unknown lua shebang option: {word}"))),
                (Kind::Library, Some(("name", name))) => header.set_name(name.trim_matches('"'))?,
                (Kind::Library, _) => return Err(refusal(format!("Invalid metadata value given: {word}"))),
            }
        }
        Ok(Some(header))
    }

    fn set_flags(&mut self, flags: &str) -> Result<(), ProgramError> {
        for flag in flags.split_terminator(',') {
            if !FLAGS.contains(&flag) {
                return Err(refusal(format!("Unexpected flag in script shebang: {flag}")));
            }
            self.no_writes |= flag == FLAGS[0];
            self.allows_oom |= flag == ALLOW_OOM;
        }
        Ok(())
    }

    fn set_name(&mut self, name: &str) -> Result<(), ProgramError> {
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
            return Err(refusal(
                "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long",
            ));
        }
        match self.name.replace(name.into()) {
            Some(_) => Err(refusal("Invalid metadata value, name argument was given multiple times")),
            None => Ok(()),
        }
    }
}

/// The header and the code. The code keeps the line break, so that its lines keep their numbers.
pub(super) fn split(source: &[u8]) -> (&[u8], &[u8]) {
    let line = source.iter().take_while(|byte| **byte != b'\n');
    source.split_at(if source.starts_with(b"#!") { line.count() } else { 0 })
}
