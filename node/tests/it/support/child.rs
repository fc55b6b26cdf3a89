//! Child processes that do not outlive their test.

use crate::support::cluster::{PATIENCE, eventually};
use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, PipeReader, PipeWriter, Write as _},
    net::SocketAddr,
    os::fd::AsFd,
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};
use tempfile::TempDir;
use tokio::time::Instant;

pub(crate) struct Process {
    child: Child,
    name: String,
    outputs: TempDir,
}

impl Process {
    pub(crate) fn start(name: impl Into<String>, command: &mut Command) -> Self {
        Self::fed(name, command, b"")
    }

    /// Starts one that finds `input` on its standard input.
    pub(crate) fn fed(name: impl Into<String>, command: &mut Command, input: &[u8]) -> Self {
        let name = name.into();
        let outputs = tempfile::tempdir().unwrap();
        let stdin = outputs.path().join("stdin");
        fs::write(&stdin, input).unwrap();
        let file = |name| Stdio::from(File::create(outputs.path().join(name)).unwrap());
        let child =
            command.stdin(File::open(stdin).unwrap()).stdout(file("stdout")).stderr(file("stderr")).spawn();
        Self { child: child.unwrap_or_else(|e| panic!("cannot run {name}: {e}")), name, outputs }
    }

    /// Starts one whose standard output and error go to `stream`.
    pub(crate) fn writing_to(name: &str, command: &mut Command, stream: impl AsFd) -> Self {
        let copy = || stream.as_fd().try_clone_to_owned().unwrap();
        let child = command.stdin(Stdio::null()).stdout(copy()).stderr(copy()).spawn().unwrap();
        let outputs = tempfile::tempdir().unwrap();
        File::create(outputs.path().join("stderr")).unwrap();
        Self { child, name: name.into(), outputs }
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Ends it without a chance to tidy up.
    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Sends a signal by its name.
    pub(crate) fn signal(&self, name: &str) {
        let status = Command::new("kill").args(["-s", name, &self.child.id().to_string()]).status();
        assert!(status.unwrap().success());
        // On a busy machine, threads go on serving until the one that got the signal has its turn.
        let sent = Instant::now();
        while name == "STOP" && self.has_unstopped_thread() {
            assert!(sent.elapsed() < PATIENCE, "{} does not stop", self.name);
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// False where there is no `/proc`.
    fn has_unstopped_thread(&self) -> bool {
        let threads = fs::read_dir(format!("/proc/{}/task", self.id())).into_iter().flatten().flatten();
        let mut stats = threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
        stats.any(|stat| stat.rsplit(") ").next().is_some_and(|state| state.starts_with(['R', 'S', 'D'])))
    }

    pub(crate) async fn ended(&mut self) -> ExitStatus {
        let mut status = None;
        eventually(&format!("{} ends", self.name), async || {
            status = self.child.try_wait().unwrap();
            status.is_some()
        })
        .await;
        status.unwrap()
    }

    pub(crate) fn stdout(&self) -> String {
        self.read("stdout")
    }

    pub(crate) fn stdout_bytes(&self) -> Vec<u8> {
        fs::read(self.outputs.path().join("stdout")).unwrap()
    }

    pub(crate) fn stderr(&self) -> String {
        self.read("stderr")
    }

    fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.outputs.path().join(name)).unwrap()).into_owned()
    }
}

/// Shows the end of what it said when a test fails.
impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let said = self.stderr();
            let lines: Vec<&str> = said.lines().collect();
            eprintln!("--- {} ---\n{}", self.name, lines[lines.len().saturating_sub(20)..].join("\n"));
        }
    }
}

/// A pipe that nobody reads any more.
pub(crate) fn closed_pipe() -> PipeWriter {
    io::pipe().unwrap().1
}

/// A pipe that a thread keeps full until its reader is dropped.
#[expect(clippy::disallowed_methods, reason = "the write blocks, and must not hold up the end of a runtime")]
pub(crate) fn stalled_pipe() -> (PipeReader, PipeWriter) {
    let (reader, writer) = io::pipe().unwrap();
    let mut filler = writer.try_clone().unwrap();
    std::thread::spawn(move || while filler.write_all(&[b'.'; 4_096]).is_ok() {});
    (reader, writer)
}

/// What a command that has ended said.
pub(crate) struct Said {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: Vec<u8>,
    pub(crate) stderr: String,
}

impl Said {
    pub(crate) fn text(&self) -> &str {
        str::from_utf8(&self.stdout).unwrap()
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.stdout).unwrap_or_else(|error| panic!("{error} in {}", self.text()))
    }
}

/// Runs `shoal` with these arguments and `input` to its end.
pub(crate) async fn run<A: AsRef<OsStr>>(arguments: &[A], input: &[u8]) -> Said {
    let mut process = Process::fed("shoal", shoal().args(arguments), input);
    let code = process.ended().await.code();
    Said { code, stdout: process.stdout_bytes(), stderr: process.stderr() }
}

/// Waits until one of the first five lines of `shoal status` has both the `cause` and the `remedy`.
pub(crate) async fn diagnosed(grpc: SocketAddr, cause: &str, remedy: &str) {
    eventually(&format!("the status begins with '{cause}' and '{remedy}'"), async || {
        let said = run(&["status", "--node", &grpc.to_string()], b"").await;
        said.text().lines().take(5).any(|line| line.contains(cause) && line.contains(remedy))
    })
    .await;
}

/// The `shoal` command, with nothing of this process's environment.
pub(crate) fn shoal() -> Command {
    let mut command = Command::new(PathBuf::from(env!("CARGO_BIN_EXE_shoal")));
    command.env_clear();
    command
}
