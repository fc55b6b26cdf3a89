//! Requests and batches that reach a peer more than once, as happens where a network repeats what it carried: the simulation's
//! doing. In any other build there is nothing to it.

#[cfg(not(madsim))]
mod imp {
    use crate::stream::{BatchHead, Writer};
    use shoal_proto::wire::replica::v1::{LinkRequest, Request};

    /// What was sent lately.
    #[derive(Default)]
    pub(in crate::link) struct Echo(());

    impl Echo {
        #[inline]
        pub(in crate::link) fn note(&mut self, _request: &Request) {}

        #[inline]
        pub(in crate::link) fn note_batch(&mut self, _head: BatchHead, _bytes: &[u8]) {}

        /// Adds what is to be repeated of this message and of those before.
        #[inline]
        pub(in crate::link) fn repeat_into(&mut self, _writer: &mut Writer<LinkRequest>, _target: &str) {}
    }
}

#[cfg(madsim)]
mod imp {
    use crate::{
        batch::{Action, Ops},
        stream::{BatchHead, Writer},
    };
    use shoal_membership::hooks::buggify;
    use shoal_proto::wire::replica::v1::{LinkRequest, Request, request::Op};
    use std::collections::VecDeque;

    /// How many may be replayed.
    const KEPT: usize = 64;

    /// What was sent lately.
    #[derive(Default)]
    pub(in crate::link) struct Echo {
        fresh: Vec<Sent>,
        old: VecDeque<Sent>,
    }

    enum Sent {
        One(Box<Request>),
        Batch(BatchHead, Vec<u8>),
    }

    impl Echo {
        pub(in crate::link) fn note(&mut self, request: &Request) {
            // Only its coordinator repeats an atomic operation, and says so. Nobody repeats a call. A stream delivers nothing twice.
            if !matches!(request.op, Some(Op::Perform(_) | Op::Call(_))) {
                self.fresh.push(Sent::One(Box::new(request.clone())));
            }
        }

        pub(in crate::link) fn note_batch(&mut self, head: BatchHead, bytes: &[u8]) {
            if !Ops(bytes.to_vec().into()).iter().flatten().any(|op| matches!(op.action, Action::Edit(_))) {
                self.fresh.push(Sent::Batch(head, bytes.to_vec()));
            }
        }

        /// Adds what is to be repeated of this message and of those before.
        pub(in crate::link) fn repeat_into(&mut self, writer: &mut Writer<LinkRequest>, target: &str) {
            let mut repeat = |sent: &Sent| match sent {
                Sent::One(request) => writer.push((**request).clone()),
                Sent::Batch(head, bytes) => writer.push_batch(*head, bytes),
            };
            self.fresh.iter().filter(|_| buggify("peer request repeated", target)).for_each(&mut repeat);
            if buggify("peer request replayed", target) {
                self.old.pop_front().iter().for_each(repeat);
            }
            self.old.extend(self.fresh.drain(..));
            let surplus = self.old.len().saturating_sub(KEPT);
            self.old.drain(..surplus);
        }
    }
}

pub(super) use imp::Echo;
