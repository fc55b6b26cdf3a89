//! How a connection answers packets.

use super::{
    super::{
        connection::{Connection, Next},
        request::Fault,
        statistics,
    },
    packet::{Get, Head, Packet, gets},
    request::{Asked, prepare},
};
use crate::Command;
use bytes::Buf as _;
use shoal_node_base::{
    auth::Scope,
    metrics::{Ending, Refused},
};
use shoal_proto::types::Key;

impl Connection<'_> {
    /// Answers the next packet, or the plain reads that come next; says what follows if that is not another.
    pub(in crate::memcached) async fn answer_packets(&mut self) -> Option<Next> {
        self.renew();
        if self.packets.is_between() && self.answer_gets().await {
            return None;
        }
        let begun = Head::read(&self.input);
        let (head, outcome) = match self.packets.next(&mut self.input) {
            Ok(None) => return Some(Next::Read),
            Ok(Some(packet)) => (Some(packet.head), self.answer_packet(&packet).await),
            Err(error) => (begun, Err(Fault::Broken(error.to_string()))),
        };
        let ending = outcome.unwrap_or_else(|fault| {
            if let Some(head) = head {
                head.refuse(&fault, &mut self.output);
            }
            fault.ending()
        });
        ending.map(Next::End)
    }

    /// Runs plain reads together that were sent one after another, which is how clients ask for many keys. What there is no room
    /// for stays where it is.
    async fn answer_gets(&mut self) -> bool {
        let Some(identity) = &self.identity else { return false };
        let is_free = |get: &Get| self.frontend.gate.reads_freely(identity, "GET", &get.key);
        let gets: Vec<Get> = gets(&self.input).take(self.pace.next()).take_while(is_free).collect();
        if gets.is_empty() {
            return false;
        }
        let command = |get: &Get| Key::new(get.key.clone()).ok().map(Command::Get);
        let commands = gets.iter().map_while(command).collect();
        let answers = self.read_first(commands).await;
        let mut answered = 0;
        for (Get { head, key, end }, answer) in gets.into_iter().zip(answers) {
            head.tell(&key, answer, &mut self.output);
            answered = end;
        }
        self.input.advance(answered);
        true
    }

    /// Answers one packet; says when it was the last.
    async fn answer_packet(&mut self, packet: &Packet) -> Result<Option<Ending>, Fault> {
        let head = packet.head;
        let asked = prepare(packet);
        if self.identity.is_none() && !matches!(asked, Ok(Asked::Mechanisms | Asked::Prove(_) | Asked::Quit))
        {
            self.frontend.gate.count(Refused::Missing);
            return Err(Fault::Unproven("unauthenticated: begin with SASL PLAIN"));
        }
        match asked? {
            Asked::Run(command) => {
                self.admit(&command)?;
                let answer = self.execute(command).await;
                head.tell(&packet.key, answer, &mut self.output);
            }
            Asked::Drop(command) => {
                self.admit(&command)?;
                return Err(self.drop_old(command).await);
            }
            Asked::Flush(when) => {
                self.flush(when).await?;
                head.done("", &mut self.output);
            }
            Asked::Say(words) => head.done(words, &mut self.output),
            Asked::Statistics(kind) => {
                self.allow(Scope::Read)?;
                for (name, value) in statistics::facts(self.frontend, kind.as_deref()) {
                    head.fact(name, &value, &mut self.output);
                }
                head.fact("", "", &mut self.output);
            }
            // Where nobody has to prove anything it is as with a memcached that was built without.
            Asked::Mechanisms | Asked::Prove(_) if self.frontend.gate.anonymous().is_some() => {
                return Err(Fault::Unknown);
            }
            Asked::Mechanisms => head.done("PLAIN", &mut self.output),
            Asked::Prove(shown) => {
                // On whose behalf, who, and the secret.
                let mut parts = shown.splitn(3, |byte| *byte == 0).skip(1);
                let (name, secret) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
                self.prove(name, secret).await?;
                head.done("Authenticated", &mut self.output);
            }
            Asked::Quit => {
                head.done("", &mut self.output);
                return Ok(Some(Ending::Left));
            }
        }
        Ok(None)
    }
}
