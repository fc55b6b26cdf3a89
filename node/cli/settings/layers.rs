use super::{
    Settings, cgroup,
    declare::Setting,
    fault::{Fault, SettingsError},
    flags::Flags,
    spelling::{TABLE, canonical, text_of},
    table::{self, SETTINGS},
    text::Reader,
    text_file,
};
use shoal_node::store::MemoryPolicy;
use std::{collections::BTreeMap, path::Path};
use toml::de::DeTable;

const DEFAULTS: &str = "default";

/// The sources of settings, each laid over the one before: defaults, file, environment, flags.
#[derive(Default)]
pub(crate) struct Layers {
    values: BTreeMap<&'static str, Value>,
}

/// What the last source that names a setting says.
struct Value {
    /// `None` for a table.
    text: Option<String>,
    origin: String,
}

impl Layers {
    /// Reads the sources.
    ///
    /// # Errors
    /// When the file cannot be read, is not TOML, or has settings that do not exist.
    pub(crate) fn read(flags: &Flags, environment: &BTreeMap<String, String>) -> Result<Self, SettingsError> {
        let mut layers = Self::default();
        for setting in SETTINGS {
            layers.set(setting, Some(setting.default.into()), DEFAULTS.into());
        }
        if let Some(path) = &flags.config {
            layers.read_file(path)?;
        }
        for setting in SETTINGS {
            if let Some(text) = environment.get(&setting.variable()) {
                layers.set(setting, Some(text.clone()), setting.variable());
            }
            if let Some(text) = flags.values.get(setting.name) {
                layers.set(setting, Some(text.clone()), format!("--{}", setting.flag()));
            }
        }
        Ok(layers)
    }

    /// Fits the defaults of `max_memory` and `client_memory` to the memory limit of this process, if it has one.
    pub(crate) fn within_cgroup(self) -> Self {
        self.within_cgroup_below(Path::new("/"))
    }

    pub(super) fn within_cgroup_below(mut self, root: &Path) -> Self {
        let Some(limit) = cgroup::memory_limit(root) else { return self };
        let evicts_all_keys =
            matches!(MemoryPolicy::named(&self.value("eviction_policy")), Some(MemoryPolicy::AllKeys(_)));
        for (name, bytes) in [
            ("max_memory", cgroup::max_memory(limit, evicts_all_keys)),
            ("client_memory", cgroup::client_memory(limit)),
        ] {
            if let Some(value) = self.values.get_mut(name).filter(|value| value.origin == DEFAULTS) {
                value.text = Some(format!("{}MiB", bytes >> 20));
                value.origin = format!("cgroup limit of {}MiB", limit >> 20);
            }
        }
        self
    }

    /// The settings, each in its type.
    ///
    /// # Errors
    /// All values that cannot be read.
    pub(crate) fn settings(&self) -> Result<Settings, SettingsError> {
        let text_of = |name: &str| self.values.get(name)?.text.clone();
        let mut reader = Reader::new(&text_of);
        let settings = Settings::read(&mut reader);
        let faults = Vec::from_iter(reader.faults.into_iter().map(|(name, why)| self.fault(name, why)));
        if faults.is_empty() { Ok(settings) } else { Err(SettingsError::Invalid(faults)) }
    }

    /// A complaint about the value a setting has.
    pub(crate) fn fault(&self, name: &'static str, why: impl Into<String>) -> Fault {
        Fault { setting: name, value: self.value(name), origin: self.origin(name), why: why.into() }
    }

    /// The text of a setting.
    pub(crate) fn value(&self, name: &str) -> String {
        self.values.get(name).map_or("", |value| value.text.as_deref().unwrap_or(TABLE)).to_owned()
    }

    /// Where the value of a setting comes from: a flag, a variable, a file, or `default`.
    pub(crate) fn origin(&self, name: &str) -> String {
        self.values.get(name).map_or(DEFAULTS, |value| &value.origin).to_owned()
    }

    fn set(&mut self, setting: &'static Setting, text: Option<String>, origin: String) {
        self.values.insert(setting.name, Value { text: text.map(|text| canonical(setting, text)), origin });
    }

    fn read_file(&mut self, path: &Path) -> Result<(), SettingsError> {
        let name = path.display().to_string();
        let text = text_file::read(path).map_err(|source| SettingsError::File {
            what: "settings",
            path: name.clone(),
            source,
        })?;
        let values = DeTable::parse(&text).map_err(|error| syntax_error(&name, &text, &error))?;
        let mut unknown = Vec::new();
        for (key, value) in values.get_ref() {
            match table::find(key.get_ref()) {
                Some(setting) => {
                    let text =
                        text_of(setting, value.get_ref()).map(|text| found_beside(path, setting, text));
                    self.set(setting, text, name.clone());
                }
                None => unknown.push(key.get_ref().to_string()),
            }
        }
        if unknown.is_empty() {
            Ok(())
        } else {
            Err(SettingsError::Unknown { path: name, names: unknown.join(", ") })
        }
    }
}

/// A file that the working directory lacks is looked for beside the settings, so that commands find it from anywhere.
fn found_beside(settings: &Path, setting: &Setting, text: String) -> String {
    let is_missing = setting.name.ends_with("_file") && !text.is_empty() && !Path::new(&text).exists();
    let beside = settings.parent().filter(|_| is_missing).map(|directory| directory.join(&text));
    beside.filter(|it| it.exists()).and_then(|it| it.into_os_string().into_string().ok()).unwrap_or(text)
}

fn syntax_error(path: &str, text: &str, error: &toml::de::Error) -> SettingsError {
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let line = before.matches('\n').count() + 1;
    let why = match text.lines().nth(line - 1).and_then(|line| line.chars().find(is_lookalike)) {
        Some(found) => {
            let code = u32::from(found);
            format!(
                "it holds U+{code:04X}, which only looks like a blank or a quotation mark: type that anew"
            )
        }
        None => error.message().to_owned(),
    };
    SettingsError::Syntax { path: path.into(), line, why }
}

/// What word processors and web pages put in the place of blanks and quotation marks.
fn is_lookalike(letter: &char) -> bool {
    matches!(letter, '\u{a0}' | '\u{200b}'..='\u{200d}' | '\u{2018}'..='\u{201f}' | '\u{202f}' | '\u{feff}')
}
