//! `shoal cells`.

use crate::{
    contact::Contact,
    key_commands::{Target, address, positive_time},
    output, remote,
};
use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use serde_json::json;
use shoal_client::{
    Cells, ClientConfig, Key, Routing,
    cells::{Cell, CellMap, DeadCells, Layout, Moved},
};
use shoal_membership::ring::hash_tag;
use std::{process::ExitCode, time::Duration};

const DEFAULT_WEIGHT: u32 = 100;

/// `shoal cells`.
#[derive(Debug, Args)]
#[command(mut_args(|argument| argument.global(true)))]
pub(crate) struct CellsCommand {
    #[command(subcommand)]
    action: Option<Action>,
    /// Go on without cells that do not answer; users who leave or enter them lose their keys
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the map (the default)
    Show,
    /// Store the first map in all cells
    Init {
        /// The cells, each with gRPC addresses of some of its nodes
        #[arg(required = true, value_name = "NAME=HOST:PORT,...", value_parser = cell)]
        cells: Vec<(String, Cell)>,
        /// How long clients may use a map without reading it again; a change takes twice as long
        #[arg(long, value_name = "TIME", default_value = "20s", value_parser = positive_time)]
        lease: Duration,
    },
    /// Print the cell of a user or key
    Where { user: String },
    /// Move a user to a cell
    Move { user: String, cell: String },
    /// Add a cell, and move its share of the users there
    Add {
        #[arg(value_name = "NAME=HOST:PORT,...", value_parser = cell)]
        cell: (String, Cell),
        /// Its relative share; with 0 it has only the users who are moved there
        #[arg(long, default_value_t = DEFAULT_WEIGHT)]
        weight: u32,
    },
    /// Change a cell's share of the users
    Weight { cell: String, weight: u32 },
    /// Move all users out of a cell, and remove it
    Remove { cell: String },
    /// Finish an interrupted change
    Resume,
    /// Take an interrupted change back
    Abort,
}

impl CellsCommand {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let (action, json) = (self.action.unwrap_or(Action::Show), self.target.json);
        let contact = Contact::of(&self.target)?;
        let config = ClientConfig { routing: Routing::Owners, ..remote::config(&contact)? };
        let cells = if let Action::Init { cells, lease } = &action {
            let layout = Layout { cells: cells.iter().cloned().collect(), ..Layout::default() };
            ensure!(layout.cells.len() == cells.len(), "two cells have the same name");
            Cells::create(layout, *lease, config).await?
        } else {
            Cells::connect(&contact.nodes, config).await?
        };
        let dead = if self.accept_loss { DeadCells::Skip } else { DeadCells::Fail };
        match action {
            Action::Show | Action::Init { .. } => show(&cells.map(), json)?,
            Action::Where { user } => locate(&cells.map(), &Key::new(user)?, json)?,
            Action::Resume => report(cells.resume(dead).await?, json)?,
            Action::Abort => {
                cells.abort(dead).await?;
                show(&cells.map(), json)?;
            }
            action => {
                if !json {
                    output::line(format!("a change takes at least {}", output::time(cells.map().lease * 2)))?;
                }
                let mut edited = Ok(());
                let moved = cells.change(|layout| edited = action.edit(layout), dead).await?;
                edited.and_then(|()| report(moved, json))?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl Action {
    /// Changes nothing if it fails.
    fn edit(self, layout: &mut Layout) -> anyhow::Result<()> {
        match self {
            Self::Weight { cell, .. } | Self::Remove { cell } if !layout.cells.contains_key(&cell) => {
                bail!("there is no cell {cell:?}")
            }
            Self::Move { user, cell } => layout.assign(str::from_utf8(hash_tag(user.as_bytes()))?, &cell),
            Self::Add { cell: (name, cell), weight } => {
                ensure!(!layout.cells.contains_key(&name), "there is a cell {name:?} already");
                layout.cells.insert(name, Cell { weight, ..cell });
            }
            Self::Weight { cell, weight } => {
                drop(layout.cells.entry(cell).and_modify(|cell| cell.weight = weight))
            }
            Self::Remove { cell } => {
                layout.cells.remove(&cell);
                layout.pins.retain(|_, pinned| *pinned != cell);
            }
            Self::Show | Self::Init { .. } | Self::Where { .. } | Self::Resume | Self::Abort => {}
        }
        Ok(())
    }
}

fn show(map: &CellMap, json: bool) -> anyhow::Result<()> {
    if !json {
        return output::write(map.to_string().as_bytes());
    }
    let layout = |layout: &Layout| {
        let cells = layout
            .cells
            .iter()
            .map(|(name, cell)| json!({ "name": name, "weight": cell.weight, "addresses": cell.addresses }));
        json!({ "cells": cells.collect::<Vec<_>>(), "pins": layout.pins })
    };
    output::json(&json!({
        "version": map.version,
        "lease_ms": map.lease.as_millis() as u64,
        "layout": layout(&map.layout),
        "next": map.next.as_ref().map(layout),
        "reads_next": map.reads_next,
    }))
}

fn locate(map: &CellMap, key: &Key, json: bool) -> anyhow::Result<()> {
    match map.place(key) {
        (from, to) if json => output::json(&json!({ "cell": from, "moving_to": (to != from).then_some(to) })),
        (from, to) if from == to => output::line(from),
        (from, to) => output::line(format!("{from}, moving to {to}")),
    }
}

fn report(Moved { copied, left_behind, .. }: Moved, json: bool) -> anyhow::Result<()> {
    if json {
        return output::json(&json!({ "copied": copied, "left_behind": left_behind }));
    }
    output::line(format!("done; keys copied: {copied}"))
}

fn cell(text: &str) -> Result<(String, Cell), String> {
    let (name, addresses) =
        text.split_once('=').ok_or("expected a name and addresses, such as a=127.0.0.1:7381")?;
    let addresses = addresses.split(',').map(|text| address(text.trim())).collect::<Result<_, _>>()?;
    Ok((name.trim().to_owned(), Cell { addresses, weight: DEFAULT_WEIGHT }))
}
