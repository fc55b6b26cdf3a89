//! A client that talks to a frontend through memory.

use crate::resp::{Ends, Output, Protocol, RespFrontend, Writer, serve, wire::inline};
use futures::FutureExt as _;
use std::{future::pending, io, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf},
    task::JoinHandle,
};

/// A client and the task that serves it.
pub(in crate::resp) struct Client {
    pub(in crate::resp) stream: DuplexStream,
    pub(in crate::resp) server: JoinHandle<io::Result<()>>,
}

impl Client {
    pub(in crate::resp) fn connect(frontend: &Arc<RespFrontend>) -> Self {
        Self::connect_until(frontend, pending())
    }

    /// One whose socket takes so many bytes at once.
    pub(in crate::resp) fn connect_by(frontend: &Arc<RespFrontend>, socket_bytes: usize) -> Self {
        Self::serve(frontend, socket_bytes, pending())
    }

    pub(in crate::resp) fn connect_until(
        frontend: &Arc<RespFrontend>,
        shutdown: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        Self::serve(frontend, 4096, shutdown)
    }

    fn serve(
        frontend: &Arc<RespFrontend>,
        socket_bytes: usize,
        shutdown: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let (stream, served) = tokio::io::duplex(socket_bytes);
        let ends = Ends { peer: "client:1".into(), local: "node:1".into() };
        let server = tokio::spawn(serve(served, ends, Arc::clone(frontend), shutdown));
        Self { stream, server }
    }

    pub(in crate::resp) async fn send(&mut self, bytes: &[u8]) {
        within(self.stream.write_all(bytes)).await.unwrap();
    }

    /// Sends each line as an array of words, as client libraries do. Only arrays take the fast path.
    pub(in crate::resp) async fn request(&mut self, lines: &str) {
        self.send(&arrays(lines)).await;
    }

    /// Reads what has arrived, without waiting.
    pub(in crate::resp) fn arrived(&mut self) -> String {
        let mut read = Vec::new();
        while matches!(self.stream.read_buf(&mut read).now_or_never(), Some(Ok(1..))) {}
        String::from_utf8_lossy(&read).into_owned()
    }

    /// Reads exactly this.
    pub(in crate::resp) async fn expect(&mut self, expected: &str) {
        let mut read = vec![0; expected.len()];
        within(self.stream.read_exact(&mut read)).await.unwrap();
        assert_eq!(String::from_utf8_lossy(&read), expected);
    }

    /// Reads up to and with the first time this comes.
    pub(in crate::resp) async fn until(&mut self, last: &str) -> String {
        let mut read = Vec::new();
        while !read.ends_with(last.as_bytes()) {
            read.push(within(self.stream.read_u8()).await.unwrap());
        }
        String::from_utf8_lossy(&read).into_owned()
    }

    /// Its two directions.
    pub(in crate::resp) fn split(self) -> (ReadHalf<DuplexStream>, WriteHalf<DuplexStream>) {
        tokio::io::split(self.stream)
    }

    /// Sends a [request](Self::request), and reads exactly what is expected.
    pub(in crate::resp) async fn ask(&mut self, line: &str, expected: &str) {
        self.request(line).await;
        self.expect(expected).await;
    }

    /// Reads what is still to come, until the server has closed the connection.
    pub(in crate::resp) async fn rest(mut self) -> (String, io::Result<()>) {
        let mut rest = Vec::new();
        within(self.stream.read_to_end(&mut rest)).await.unwrap();
        (String::from_utf8_lossy(&rest).into_owned(), within(self.server).await.unwrap())
    }
}

pub(in crate::resp) async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(20), future).await.expect("no progress")
}

/// Encodes each of the `lines` as an array of its words.
pub(in crate::resp) fn arrays(lines: &str) -> Vec<u8> {
    let mut output = Output::default();
    let mut writer = Writer::new(&mut output, Protocol::Resp2);
    for request in lines.lines().filter_map(|line| inline::split(line.as_bytes()).unwrap()) {
        writer.array(request.len());
        request.arguments().for_each(|word| writer.bulk(word));
    }
    output.to_vec()
}
