//! `shoal top`.

mod layout;
mod report;
mod screen;

use crate::{key_commands::Target, output, remote::Remote};
use anyhow::Result;
use clap::Args;
use futures::{Stream, StreamExt as _};
use layout::{Line, Style};
use report::Report;
use screen::{Input, Screen};
use shoal_client::{Client, ClientError};
use std::{pin::pin, process::ExitCode, time::Duration};
use tokio::time::sleep;

const REFRESH: Duration = Duration::from_secs(1);
/// Nodes begin to sample within a second of the first question, and tell of whole seconds.
const SAMPLING: Duration = Duration::from_secs(3);

/// `shoal top`.
#[derive(Debug, Args)]
pub(crate) struct Top {
    /// Sample for three seconds, print one report and exit. Without it, a pipe gets a report every second
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    target: Target,
}

impl Top {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        let client = Remote::connect(&self.target, None).await?.into_client();
        let first = fetch(&client).await?;
        if self.once {
            sleep(SAMPLING).await;
            self.print(&fetch(&client).await?)?;
        } else if self.target.json || !output::is_terminal() {
            let mut reports = pin!(reports(&client));
            while let Some(report) = reports.next().await
                && self.print(&report?)?
            {}
        } else {
            watch(&client, first).await?;
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Returns whether anybody still reads.
    fn print(&self, report: &Report) -> Result<bool> {
        let text = match self.target.json {
            true => serde_json::to_string(report)?,
            false => layout::lines(report, None).into_iter().map(|line| line.text + "\n").collect(),
        };
        output::offer((text + "\n").as_bytes())
    }
}

async fn fetch(client: &Client) -> Result<Report, ClientError> {
    Box::pin(client.diagnose(true)).await.map(Report::from)
}

fn reports(client: &Client) -> impl Stream<Item = Result<Report, ClientError>> {
    futures::stream::repeat(()).then(move |()| async move {
        sleep(REFRESH).await;
        fetch(client).await
    })
}

/// Draws until the user quits. If no node answers, the last report stays below the error.
async fn watch(client: &Client, mut report: Report) -> Result<()> {
    let (mut screen, mut reports) = (Screen::open()?, pin!(reports(client)));
    let (mut failure, mut is_paused) = (None::<ClientError>, false);
    loop {
        let (width, height) = Screen::size();
        let head = match &failure {
            _ if is_paused => Line::new(Style::Warning, "shoal top: paused; space resumes, q quits"),
            Some(error) => Line::new(Style::Alarm, &format!("shoal top: this report is old: {error}")),
            None => Line::new(Style::Plain, "shoal top: the last five seconds; space pauses, q quits"),
        };
        let lines = layout::lines(&report, Some((width, height - 1)));
        screen.draw([head].into_iter().chain(lines))?;
        tokio::select! {
            biased;
            input = screen.input() => match input {
                Input::Quit => return Ok(()),
                Input::Pause => is_paused = !is_paused,
                Input::Redraw => {}
            },
            Some(next) = reports.next() => match next {
                _ if is_paused => {}
                Ok(next) => (report, failure) = (next, None),
                Err(error) => failure = Some(error),
            },
        }
    }
}
