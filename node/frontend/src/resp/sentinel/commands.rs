//! The commands of the Sentinel port: those of Redis Sentinel that change nothing.

use super::{Connection, masters, table};
use crate::resp::{
    command::{CommandError, Greeting, checked_name, write_hello},
    wire::{
        request::Request,
        writer::{Protocol, Writer},
    },
};
use bytes::Bytes;
use shoal_commands::{REDIS_VERSION, is};
use shoal_node_base::{
    auth::DEFAULT_USER,
    limits::{self, DOWN_AFTER},
};
use shoal_node_coordinator::failover::{Roster, Target};
use shoal_proto::types::Database;
use std::{collections::BTreeSet, fmt::Write as _};

const SUBCOMMANDS: &str = "this port takes SENTINEL GET-MASTER-ADDR-BY-NAME, MASTER, REPLICAS, SENTINELS and \
                           CKQUORUM with a name, MASTERS and MYID; it changes nothing";
const PRIVATE: &str = "this port needs no password, so it tells nothing about users or other clients";

type Answered = Result<(), CommandError>;

impl Connection<'_> {
    pub(super) fn answer(&mut self, request: &Request, roster: &Roster, writer: &mut Writer<'_>) -> Answered {
        let (first, second) = (request.argument(1), request.argument(2));
        match (&request.argument(0).to_ascii_uppercase()[..], request.len()) {
            (b"SENTINEL", 2..) => return self.sentinel(request, roster, writer),
            (b"SUBSCRIBE", 2..) => return self.subscribe(request, false, writer),
            (b"PSUBSCRIBE", 2..) => return self.subscribe(request, true, writer),
            (b"UNSUBSCRIBE", _) => self.unsubscribe(request, false, writer),
            (b"PUNSUBSCRIBE", _) => self.unsubscribe(request, true, writer),
            (b"CLIENT", 2..) => return self.client(request, writer),
            (b"HELLO", _) => return self.hello(request, writer),
            (b"AUTH", 2) if self.frontend.gate.anonymous().is_some() => return Err(CommandError::NoPassword),
            (b"AUTH", 2) => self.prove(DEFAULT_USER.as_bytes(), first).map(|()| writer.ok())?,
            (b"AUTH", 3) => self.prove(first, second).map(|()| writer.ok())?,
            // A subscriber in RESP2 takes every reply for a message.
            (b"PING", 1 | 2) if self.protocol == Protocol::Resp2 && self.subscriptions() > 0 => {
                write_all(writer, &[b"pong", first]);
            }
            (b"PING", 1) => writer.simple("PONG"),
            (b"PING" | b"ECHO", 2) => writer.bulk(first),
            (b"INFO", _) => writer.text(&sections(&self.info(roster), request)),
            (b"ROLE", 1) => {
                writer.array(2);
                writer.bulk(b"sentinel");
                write_all(writer, &self.listed_names());
            }
            (b"QUIT", _) => {
                self.is_closing = true;
                writer.ok();
            }
            (b"COMMAND", _) => return table::describe(request, writer),
            (b"ACL", _) => return Err(CommandError::NotOffered(PRIVATE)),
            (name, _) if table::find(name).is_some() => return Err(CommandError::arity(request)),
            _ => return Err(CommandError::unknown(request)),
        }
        Ok(())
    }

    fn sentinel(&self, request: &Request, roster: &Roster, writer: &mut Writer<'_>) -> Answered {
        let name = str::from_utf8(request.argument(2)).ok().filter(|name| is_name(name));
        let name = name.ok_or(CommandError::NotOffered("No such master with that name"));
        let master = |name: &str| self.asker().master(roster, name).ok_or(CommandError::NoMaster);
        let followed = |name: &str| master(name).inspect(|_| self.frontend.note_asked(name));
        match (&request.argument(1).to_ascii_uppercase()[..], request.len()) {
            (b"GET-MASTER-ADDR-BY-NAME" | b"GET-PRIMARY-ADDR-BY-NAME", 3) => {
                let (host, port) = masters::split(&followed(name?)?.standalone);
                write_all(writer, &[host, port]);
            }
            (b"MASTER" | b"PRIMARY", 3) => {
                let name = name?;
                self.describe_master(name, followed(name)?, roster, writer);
            }
            (b"MASTERS" | b"PRIMARIES", 2) => {
                let names = self.listed_names();
                let masters =
                    Vec::from_iter(names.iter().filter_map(|name| Some((name, master(name).ok()?))));
                writer.array(masters.len());
                masters.into_iter().for_each(|(name, it)| self.describe_master(name, it, roster, writer));
            }
            // Libraries would check that a replica calls itself one.
            (b"REPLICAS" | b"SLAVES", 3) => writer.array(0),
            (b"SENTINELS", 3) => {
                let me = self.frontend.info.me().node_id;
                let others = || roster.targets.iter().filter(|it| it.node != me && !it.sentinel.is_empty());
                writer.array(others().count());
                for Target { node, sentinel, .. } in others() {
                    let id = self.frontend.info.redis_id(node);
                    masters::describe(writer, [&id, sentinel, &id, "sentinel"], &[]);
                }
            }
            (b"CKQUORUM", 3) => {
                let counts = format!("this node {}", roster.reach);
                match roster.reach.is_majority() {
                    true => writer.simple(&format!("OK {counts}")),
                    false => writer.error(&format!("NOQUORUM {counts}")),
                }
            }
            (b"MYID", 2) => writer.bulk(self.frontend.info.me().redis_id.as_bytes()),
            (b"HELP", 2) => write_all(writer, &[SUBCOMMANDS]),
            (b"PENDING-SCRIPTS", 2) => writer.array(0),
            _ => return Err(CommandError::NotOffered(SUBCOMMANDS)),
        }
        Ok(())
    }

    /// redis-py looks for its name among these.
    pub(super) fn listed_names(&self) -> Vec<String> {
        let named = &self.frontend.failover.config.sentinel_names;
        let numbered = Database::all().map(masters::name_of).filter(|name| !named.contains(name));
        named.iter().cloned().chain(numbered).collect()
    }

    fn describe_master(&self, name: &str, master: &Target, roster: &Roster, writer: &mut Writer<'_>) {
        let (id, members) = (self.frontend.info.redis_id(&master.node), roster.reach.members);
        let (others, quorum) = (members.saturating_sub(1).to_string(), (members / 2 + 1).to_string());
        let down_after = DOWN_AFTER.as_millis().to_string();
        let more = [
            ("role-reported", "master"),
            ("num-slaves", "0"),
            ("num-other-sentinels", &others),
            ("quorum", &quorum),
            ("down-after-milliseconds", &down_after),
            // Nobody is elected.
            ("config-epoch", "0"),
        ];
        masters::describe(writer, [name, &master.standalone, &id, "master"], &more);
    }

    fn info(&self, roster: &Roster) -> String {
        let (names, version) = (&self.frontend.failover.config.sentinel_names, env!("CARGO_PKG_VERSION"));
        let mut text = format!(
            "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:sentinel\r\nshoal_version:{version}\r\n\
             os:{}\r\narch_bits:{}\r\nrun_id:{}\r\nuptime_in_seconds:{}\r\n\r\n\
             # Clients\r\nconnected_clients:{}\r\n\r\n# Sentinel\r\nsentinel_masters:{}\r\nsentinel_tilt:0\r\n",
            shoal_node_base::metrics::platform(),
            usize::BITS,
            self.frontend.info.me().redis_id,
            self.frontend.info.stats().uptime_ms / 1000,
            self.frontend.connections.open(),
            names.len(),
        );
        let sentinels = roster.targets.iter().filter(|target| !target.sentinel.is_empty()).count();
        for (number, name) in names.iter().enumerate() {
            let master = self.asker().master(roster, name);
            let (status, address) = master.map_or(("odown", ""), |master| ("ok", &master.standalone));
            let _ = write!(
                text,
                "master{number}:name={name},status={status},address={address},slaves=0,sentinels={sentinels}\r\n"
            );
        }
        text
    }

    fn hello(&mut self, request: &Request, writer: &mut Writer<'_>) -> Answered {
        let Greeting { protocol, proof, name } = Greeting::read(request)?;
        if let Some((user, secret)) = proof {
            self.prove(user, secret)?;
        }
        self.protocol = protocol.unwrap_or(self.protocol);
        self.name = name.unwrap_or_else(|| self.name.clone());
        writer.set_protocol(self.protocol);
        write_hello(writer, self.id, &[("mode", "sentinel")]);
        Ok(())
    }

    /// Where nobody has to prove anything, any password is the default user's.
    fn prove(&self, user: &[u8], secret: &[u8]) -> Answered {
        let gate = &self.frontend.gate;
        let is_open = gate.anonymous().is_some_and(|anybody| anybody.name().as_bytes() == user);
        if is_open || gate.prove(user, secret).is_ok() { Ok(()) } else { Err(CommandError::WrongPassword) }
    }

    fn client(&mut self, request: &Request, writer: &mut Writer<'_>) -> Answered {
        match (&request.argument(1).to_ascii_uppercase()[..], request.len()) {
            (b"ID", 2) => writer.integer(self.id as i64),
            (b"INFO", 2) => writer.text(&self.line()),
            (b"LIST" | b"KILL", _) => return Err(CommandError::NotOffered(PRIVATE)),
            (b"GETNAME", 2) if self.name.is_empty() => writer.null(),
            (b"GETNAME", 2) => writer.bulk(&self.name),
            (b"SETNAME", 3) => {
                self.name = checked_name(request.shared(2), "Client names")?;
                writer.ok();
            }
            // No key can be read here, so there is nothing to track, touch or evict.
            (b"TRACKING" | b"NO-TOUCH" | b"NO-EVICT", 3..) => writer.ok(),
            (b"SETINFO", 4) => {
                if is(request.argument(2), "LIB-NAME") {
                    self.library = checked_name(request.shared(3), "lib-name")?;
                }
                writer.ok();
            }
            _ => return Err(CommandError::subcommand("CLIENT", request)),
        }
        Ok(())
    }

    /// The reply to `CLIENT INFO`.
    fn line(&self) -> String {
        let Self { id, peer, channels, patterns, .. } = self;
        let [name, library] = [&self.name, &self.library].map(|it| String::from_utf8_lossy(it));
        let (sub, psub, resp) = (channels.len(), patterns.len(), self.protocol.number());
        format!("id={id} addr={peer} name={name} sub={sub} psub={psub} resp={resp} lib-name={library}\n")
    }

    fn topics(&mut self, is_pattern: bool) -> &mut BTreeSet<Bytes> {
        if is_pattern { &mut self.patterns } else { &mut self.channels }
    }

    fn subscribe(&mut self, request: &Request, is_pattern: bool, writer: &mut Writer<'_>) -> Answered {
        let before = self.subscriptions();
        for topic in request.arguments().skip(1) {
            let has_room = self.subscriptions() < limits::SENTINEL_SUBSCRIPTIONS;
            if topic.len() > limits::SENTINEL_NAME_BYTES
                || !(has_room || self.topics(is_pattern).contains(topic))
            {
                return Err(CommandError::NotOffered("this port takes 64 subscriptions of 128 bytes each"));
            }
            self.topics(is_pattern).insert(Bytes::copy_from_slice(topic));
            self.confirm(request, Some(topic), writer);
        }
        if self.subscriptions() > before && relies_on_events(request, is_pattern) {
            self.announce_recent(writer);
        }
        Ok(())
    }

    fn unsubscribe(&mut self, request: &Request, is_pattern: bool, writer: &mut Writer<'_>) {
        let mut topics = request.to_vec().split_off(1);
        if topics.is_empty() {
            topics.extend(self.topics(is_pattern).iter().cloned());
        }
        if topics.is_empty() {
            self.confirm(request, None, writer);
        }
        for topic in topics {
            self.topics(is_pattern).remove(&topic);
            self.confirm(request, Some(&topic), writer);
        }
    }

    fn confirm(&self, request: &Request, topic: Option<&[u8]>, writer: &mut Writer<'_>) {
        writer.message(3);
        writer.bulk(&request.argument(0).to_ascii_lowercase());
        match topic {
            Some(topic) => writer.bulk(topic),
            None => writer.null(),
        }
        writer.integer(self.subscriptions() as i64);
    }
}

/// Lettuce subscribes so at every sentinel, asks only one, and moves only upon an event.
fn relies_on_events(subscription: &Request, is_pattern: bool) -> bool {
    let has = |topic: &str| subscription.arguments().any(|it| it == topic.as_bytes());
    if is_pattern { has("*") } else { has("+switch-master") && has("+sdown") }
}

/// Events separate their words by blanks.
fn is_name(name: &str) -> bool {
    (1..=limits::SENTINEL_NAME_BYTES).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_graphic())
}

/// The sections of `info` that `request` asks for.
fn sections(info: &str, request: &Request) -> String {
    let names = |name: &str| request.arguments().skip(1).any(|it| is(it, name));
    let wants_all = request.len() == 1 || ["all", "default", "everything"].into_iter().any(names);
    let is_asked = |section: &&str| wants_all || section.split_whitespace().nth(1).is_some_and(names);
    info.split_inclusive("\r\n\r\n").filter(is_asked).collect()
}

fn write_all(writer: &mut Writer<'_>, texts: &[impl AsRef<[u8]>]) {
    writer.array(texts.len());
    texts.iter().for_each(|text| writer.bulk(text.as_ref()));
}
