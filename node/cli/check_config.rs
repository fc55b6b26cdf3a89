use crate::{
    memcached_conf, output, redis_conf,
    serve::UNREACHED_GRPC,
    settings::{self, Flags, Layers, SETTINGS, SettingsError, Setup, text_file},
};
use anyhow::bail;
use clap::Args;
use serde::Serialize;
use shoal_node::auth::Credential;
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

/// `shoal check-config`.
#[derive(Debug, Args)]
pub(crate) struct CheckConfig {
    #[command(flatten)]
    flags: Flags,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Checked {
    node_id: String,
    role: &'static str,
    advertise: shoal_membership::Addresses,
    state_dir: PathBuf,
    has_secret: bool,
    has_tls: bool,
    credentials: Vec<Known>,
    settings: Vec<Effective>,
    unknown_variables: Vec<String>,
    /// Set where others cannot reach it.
    #[serde(skip_serializing_if = "Option::is_none")]
    unreached_grpc: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    empty_tokens_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    misplaced_seed: Option<String>,
}

#[derive(Serialize)]
struct Effective {
    name: &'static str,
    value: String,
    from: String,
}

/// Who clients can prove to be. How is nobody's business.
#[derive(Serialize)]
struct Known {
    name: String,
    scope: &'static str,
}

impl CheckConfig {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let environment = settings::environment();
        let layers = Layers::read(&self.flags, &environment);
        if let (Err(SettingsError::Syntax { .. }), Some(path)) = (&layers, &self.flags.config) {
            self.refuse_foreign_file(path)?;
        }
        let layers = layers?.within_cgroup();
        let setup = Setup::new(&layers, &environment)?;
        let unknown = settings::unknown_variables(&environment).into_iter().map(str::to_owned).collect();
        let checked = Checked::new(&layers, setup, unknown);
        if self.json {
            output::json(&checked)?
        } else {
            checked.print()?
        }
        Ok(ExitCode::SUCCESS)
    }

    /// If the file is a `redis.conf` or a `memcached.conf`, shows what becomes of each line, and fails: no node would start with it.
    fn refuse_foreign_file(&self, path: &Path) -> anyhow::Result<()> {
        // A pipe has been read to its end.
        let text = if path.is_file() { text_file::read(path)? } else { String::new() };
        let (server, lines, defaults) = match (memcached_conf::translate(&text), redis_conf::translate(&text))
        {
            (Some(lines), _) => ("memcached", lines, Vec::new()),
            (None, Some(lines)) => {
                let defaults = redis_conf::defaults(&lines);
                ("Redis", lines, defaults)
            }
            (None, None) => return Ok(()),
        };
        let (name, defaults) =
            (server.to_lowercase(), String::from_iter(defaults.iter().map(|it| format!(". {it}"))));
        if self.json {
            output::json(&serde_json::json!({ format!("{name}_conf"): lines }))?;
        } else {
            let rows = lines.into_iter().map(|it| vec![it.line.to_string(), it.directive, it.shoal]);
            output::table(&["line", server, "Shoal"], &Vec::from_iter(rows))?;
        }
        bail!(
            "{} is a {name}.conf, which Shoal does not read: write the settings above into a shoal.toml{defaults}",
            path.display()
        )
    }
}

impl From<&Credential> for Known {
    fn from(credential: &Credential) -> Self {
        Self { name: credential.name().to_owned(), scope: credential.scope().name() }
    }
}

impl Checked {
    fn new(layers: &Layers, setup: Setup, unknown_variables: Vec<String>) -> Self {
        let settings = SETTINGS.iter().map(|setting| Effective {
            name: setting.name,
            value: layers.value(setting.name),
            from: layers.origin(setting.name),
        });
        Self {
            node_id: setup.node.node_id.to_string(),
            role: if setup.is_member() { "member" } else { "gateway" },
            has_secret: !setup.node.secrets.current().is_empty(),
            has_tls: setup.node.tls.is_some(),
            credentials: setup.node.credentials.iter().map(Known::from).collect(),
            unreached_grpc: setup.unreached_grpc().map(str::to_owned),
            empty_tokens_file: setup.empty_tokens_file().map(PathBuf::from),
            misplaced_seed: setup.misplaced_seed(),
            advertise: setup.node.advertise,
            state_dir: setup.state_dir,
            settings: settings.collect(),
            unknown_variables,
        }
    }

    fn print(&self) -> anyhow::Result<()> {
        let row = |s: &Effective| vec![s.name.to_owned(), s.value.clone(), s.from.clone()];
        let rows: Vec<Vec<String>> = self.settings.iter().map(row).collect();
        output::table(&["setting", "value", "from"], &rows)?;
        for name in &self.unknown_variables {
            output::line(format!("warning: the variable {name} is no setting and was not used"))?;
        }
        if let Some(grpc) = &self.unreached_grpc {
            output::line(format!("warning: grpc {grpc}: {UNREACHED_GRPC}"))?;
        }
        if let Some(file) = &self.empty_tokens_file {
            output::line(format!("warning: the tokens file {} has no tokens", file.display()))?;
        }
        if let Some(text) = &self.misplaced_seed {
            output::line(format!("warning: {text}"))?;
        }
        let secret = if self.has_secret { "with" } else { "without" };
        output::line(format!(
            "ok: {} {}, state in {}, {secret} a cluster secret, {}{}",
            self.role,
            self.node_id,
            self.state_dir.display(),
            self.clients(),
            if self.has_tls { ", TLS on all TCP ports" } else { "" }
        ))?;
        Ok(())
    }
    /// Which clients are let in.
    fn clients(&self) -> String {
        if self.credentials.is_empty() {
            return "open to every client".into();
        }
        let each = self.credentials.iter().map(|known| format!("{} ({})", known.name, known.scope));
        format!("for clients {}", each.collect::<Vec<_>>().join(", "))
    }
}
