//! `shoal health`: the health checks of a node, for places without curl.

use crate::{
    contact::SettingsFile,
    http_client::Http,
    output,
    remote::SECURED,
    settings::{self, HostPort},
    tls_options::TlsOptions,
};
use anyhow::ensure;
use clap::Args;
use http::StatusCode;
use hyper_util::client::legacy;
use std::process::ExitCode;

/// `shoal health`.
#[derive(Debug, Args)]
pub(crate) struct Health {
    /// The check to ask for
    #[arg(default_value = "ready", value_parser = ["live", "ready", "quorum", "safe-to-stop", "zone-safe-to-stop"])]
    check: String,
    /// HTTP address of the node [default: the setting http, or 127.0.0.1:7380]
    #[arg(long, value_name = "HOST:PORT", env = "SHOAL_HTTP", value_parser = settings::read::<HostPort>)]
    http: Option<HostPort>,
    #[command(flatten)]
    settings: SettingsFile,
    #[command(flatten)]
    tls: TlsOptions,
}

impl Health {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let settings = self.settings.read(self.http.is_some())?;
        let address = match &self.http {
            Some(address) => address.to_string(),
            None => settings.address("http")?,
        };
        let client = Http::new(settings.tls(&self.tls).connector()?)?;
        // A node that does not answer fails the check: Docker reserves exit code 2.
        let is_healthy = match self.ask(&client, &address).await {
            Ok((is_healthy, answer)) => {
                // The exit code is the result, also if nobody reads the output.
                let _ = output::line(answer);
                is_healthy
            }
            Err(error) => {
                output::complain(&explain(&client, &error));
                false
            }
        };
        Ok(if is_healthy { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    async fn ask(&self, client: &Http, address: &str) -> anyhow::Result<(bool, String)> {
        let path = format!("/health/{}", self.check);
        let (status, body) = client.fetch(address, &path, None).await?;
        let is_verdict = [StatusCode::OK, StatusCode::SERVICE_UNAVAILABLE].contains(&status);
        ensure!(is_verdict, "{address} answers {status} for {path}: is it the HTTP address of a node?");
        Ok((status.is_success(), output::printable(body.trim_ascii()).into_owned()))
    }
}

/// A port with TLS answers plain HTTP with an alert, or hangs up.
fn explain(client: &Http, error: &anyhow::Error) -> String {
    let why = output::one_line(error);
    let has_connected = error.downcast_ref::<legacy::Error>().is_some_and(|error| !error.is_connect());
    match client {
        Http::Plain(_) if has_connected => {
            format!("the port does not answer in plain HTTP ({why}); {SECURED}")
        }
        _ => why,
    }
}
