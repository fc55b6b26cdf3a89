#[cfg(not(madsim))]
mod imp {
    /// The `socket` that the node `from` has opened to the address `to`, as the network carries it.
    #[inline]
    pub fn wired<S>(socket: S, _from: &str, _to: &str) -> S {
        socket
    }
}

#[cfg(madsim)]
mod imp {
    use parking_lot::Mutex;
    use std::{io, time::Duration};
    use tokio::{
        io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, duplex, split},
        time::{Instant, sleep, sleep_until},
    };

    /// What a connection adds to a queue at once. Connections take turns.
    const BURST_BYTES: usize = 16 * 1024;
    /// A socket takes so much ahead of the wire.
    const SOCKET_BYTES: usize = 256 * 1024;
    /// The largest packet that passes a wrong MTU.
    const SMALL_BYTES: usize = 1_400;
    const RETRANSMIT: Duration = Duration::from_millis(200);
    /// The simulator's timers are no finer, so a sender may run so far ahead.
    const TICK: Duration = Duration::from_millis(2);

    /// The link between one node and the network. Each direction has a queue.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Wire {
        /// Its bandwidth, in Mbit/s.
        pub megabits: u64,
        /// It loses packets of full size, as with a wrong MTU.
        pub drops_large: bool,
    }

    struct Port {
        node: String,
        address: String,
        wire: Wire,
        /// When its queues are empty.
        sent_at: Instant,
        received_at: Instant,
        sent_bytes: usize,
    }

    /// A connection.
    pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
    impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

    // Never held across an await.
    static PORTS: Mutex<Vec<Port>> = Mutex::new(Vec::new());

    /// Gives a node this `wire`. It carries the connections that are opened between two nodes that both have one.
    pub fn set_wire(node: &str, address: &str, wire: Wire) {
        let (mut ports, now) = (PORTS.lock(), Instant::now());
        match ports.iter_mut().find(|port| port.node == node) {
            Some(port) => port.wire = wire,
            None => ports.push(Port {
                node: node.into(),
                address: address.into(),
                wire,
                sent_at: now,
                received_at: now,
                sent_bytes: 0,
            }),
        }
    }

    /// The bytes that all wires have carried.
    pub fn carried() -> usize {
        PORTS.lock().iter().map(|port| port.sent_bytes).sum()
    }

    /// The `socket` that the node `from` has opened to the address `to`, as the network carries it.
    pub fn wired(socket: impl Socket + 'static, from: &str, to: &str) -> Box<dyn Socket> {
        let ports = PORTS.lock();
        let ends =
            ports.iter().position(|it| it.node == from).zip(ports.iter().position(|it| it.address == to));
        let Some((from, to)) = ends else { return Box::new(socket) };
        let (near, relayed) = duplex(SOCKET_BYTES);
        let ((requests, to_near), (replies, to_far)) = (split(relayed), split(socket));
        // The simulator ignores a shutdown, so the far end learns of a close only when the whole socket is dropped.
        let (out, back) = (carry(requests, to_far, from, to), carry(replies, to_near, to, from));
        tokio::spawn(async { drop(futures::future::select(Box::pin(out), Box::pin(back)).await) });
        Box::new(near)
    }

    async fn carry(
        mut source: impl AsyncRead + Unpin,
        mut sink: impl AsyncWrite + Unpin,
        from: usize,
        to: usize,
    ) -> io::Result<()> {
        let mut burst = vec![0; BURST_BYTES];
        while let bytes @ 1.. = source.read(&mut burst).await? {
            while bytes > SMALL_BYTES && [from, to].iter().any(|port| PORTS.lock()[*port].wire.drops_large) {
                sleep(RETRANSMIT).await;
            }
            let arrives = enqueue(bytes, from, to);
            if arrives > Instant::now() + TICK {
                sleep_until(arrives).await;
            }
            sink.write_all(&burst[..bytes]).await?;
            sink.flush().await?;
        }
        sink.shutdown().await
    }

    /// Returns when the `bytes` have passed both queues.
    fn enqueue(bytes: usize, from: usize, to: usize) -> Instant {
        let (mut ports, now) = (PORTS.lock(), Instant::now());
        let takes = |port: &Port| Duration::from_nanos(8_000 * bytes as u64 / port.wire.megabits);
        ports[from].sent_bytes += bytes;
        ports[from].sent_at = ports[from].sent_at.max(now) + takes(&ports[from]);
        ports[to].received_at = ports[to].received_at.max(now) + takes(&ports[to]);
        ports[from].sent_at.max(ports[to].received_at)
    }
}

pub use imp::*;
