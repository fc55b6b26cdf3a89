//! Requests that reach a peer more than once, as happens where a network repeats what it carried: the simulation's
//! doing. In any other build there is nothing to it.

#[cfg(not(shoal_mutants))]
mod imp {
    use shoal_proto::wire::replica::v1::Request;

    /// What was sent lately.
    #[derive(Default)]
    pub(in crate::replica::link) struct Echo(());

    impl Echo {
        /// Adds to `batch` what is to be repeated of it and of those before.
        #[inline]
        pub(in crate::replica::link) fn repeat_into(&mut self, _batch: &mut Vec<Request>, _target: &str) {}
    }
}

#[cfg(shoal_mutants)]
mod imp {
    use shoal_membership::hooks::buggify;
    use shoal_proto::wire::replica::v1::{Request, request::Op};
    use std::collections::VecDeque;

    /// How many requests may be replayed.
    const KEPT: usize = 64;

    /// What was sent lately.
    #[derive(Default)]
    pub(in crate::replica::link) struct Echo(VecDeque<Request>);

    impl Echo {
        /// Adds to `batch` what is to be repeated of it and of those before.
        pub(in crate::replica::link) fn repeat_into(&mut self, batch: &mut Vec<Request>, target: &str) {
            // Only its coordinator repeats an atomic operation, and says so. A stream delivers nothing twice.
            let is_repeatable = |request: &&Request| !matches!(request.op, Some(Op::Perform(_)));
            let fresh: Vec<Request> = batch.iter().filter(is_repeatable).cloned().collect();
            for request in &fresh {
                if buggify("peer request repeated", target) {
                    batch.push(request.clone());
                }
            }
            if buggify("peer request replayed", target)
                && let Some(old) = self.0.pop_front()
            {
                batch.push(old);
            }
            self.0.extend(fresh);
            let surplus = self.0.len().saturating_sub(KEPT);
            self.0.drain(..surplus);
        }
    }
}

pub(super) use imp::Echo;
