//! Finds addresses for nodes that share a machine.

use super::ListenAddresses;
use std::{io, net::SocketAddr};

impl ListenAddresses {
    /// Distinct free ports on 127.0.0.1 for `NODES` nodes, without memcached. Start the nodes at once: until then, another
    /// program may take a port.
    ///
    /// # Errors
    /// When the system has no free port or file descriptor.
    pub fn free<const NODES: usize>() -> io::Result<[Self; NODES]> {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut nodes = [Self { resp: any, http: any, grpc: any, gossip: any, memcached: None }; NODES];
        // The sockets stay open until the end, so that no port is chosen twice.
        let (mut listeners, mut gossip_sockets) = (Vec::new(), Vec::new());
        for node in &mut nodes {
            for address in [&mut node.resp, &mut node.http, &mut node.grpc] {
                let listener = std::net::TcpListener::bind(any)?;
                *address = listener.local_addr()?;
                listeners.push(listener);
            }
            let socket = std::net::UdpSocket::bind(any)?;
            node.gossip = socket.local_addr()?;
            gossip_sockets.push(socket);
        }
        Ok(nodes)
    }
}
