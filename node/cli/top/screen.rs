//! The terminal, which is put back as it was however `shoal top` ends.

use super::layout::{Line, Style};
use crossterm::{
    cursor, execute, queue,
    style::{PrintStyledContent, Stylize as _},
    terminal::{self, Clear, ClearType},
};
use std::{
    io::{self, IsTerminal as _, Read as _, Write as _},
    thread,
};
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    sync::mpsc,
};

const CONTROL_C: u8 = 3;

pub(super) enum Input {
    Quit,
    Pause,
    Redraw,
}

pub(super) struct Screen {
    keys: mpsc::Receiver<u8>,
    resized: Signal,
    terminated: Signal,
    interrupted: Signal,
}

impl Screen {
    pub(super) fn open() -> io::Result<Self> {
        let (pressed, keys) = mpsc::channel(1);
        let screen = Self {
            keys,
            resized: signal(SignalKind::window_change())?,
            terminated: signal(SignalKind::terminate())?,
            interrupted: signal(SignalKind::interrupt())?,
        };
        // Without a keyboard to read, the terminal must go on turning Ctrl-C into a signal.
        if io::stdin().is_terminal() {
            terminal::enable_raw_mode()?;
            // The runtime would wait for a read of its own before it ends.
            thread::Builder::new().spawn(move || {
                io::stdin()
                    .lock()
                    .bytes()
                    .map_while(Result::ok)
                    .try_for_each(|key| pressed.blocking_send(key))
            })?;
        }
        execute!(io::stdout(), terminal::EnterAlternateScreen, terminal::DisableLineWrap, cursor::Hide)?;
        Ok(screen)
    }

    /// Its columns and rows, which are never zero.
    pub(super) fn size() -> (usize, usize) {
        let size = terminal::window_size().ok().filter(|it| it.columns > 0 && it.rows > 0);
        size.map_or((80, 24), |it| (it.columns.into(), it.rows.into()))
    }

    pub(super) fn draw(&mut self, mut lines: impl Iterator<Item = Line>) -> io::Result<()> {
        let ((width, height), mut frame) = (Self::size(), Vec::new());
        for row in 0..height {
            queue!(frame, cursor::MoveTo(0, row as u16), Clear(ClearType::CurrentLine))?;
            let Some(line) = lines.next() else { continue };
            let text = format!("{:width$.width$}", line.text);
            let styled = match line.style {
                Style::Plain => text.stylize(),
                Style::Heading => text.reverse(),
                Style::Good => text.green(),
                Style::Warning => text.yellow(),
                Style::Alarm => text.red(),
            };
            queue!(frame, PrintStyledContent(styled))?;
        }
        // One write, so that the screen does not flicker.
        io::stdout().write_all(&frame)?;
        io::stdout().flush()
    }

    pub(super) async fn input(&mut self) -> Input {
        tokio::select! {
            biased;
            _ = self.terminated.recv() => Input::Quit,
            _ = self.interrupted.recv() => Input::Quit,
            _ = self.resized.recv() => Input::Redraw,
            Some(key) = self.keys.recv() => match key {
                b'q' | b'Q' | CONTROL_C => Input::Quit,
                b' ' => Input::Pause,
                _ => Input::Redraw,
            },
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // A terminal that is gone needs neither.
        let _ =
            execute!(io::stdout(), cursor::Show, terminal::EnableLineWrap, terminal::LeaveAlternateScreen);
        let _ = terminal::disable_raw_mode();
    }
}
