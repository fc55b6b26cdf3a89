//! Methods that programs of the first release call on the coordinator. [`crate::operations`] serves most of them.

use crate::{
    BatchedReads, Coordinator, CoordinatorError, RequestOptions,
    operations::{
        Explanation, FlushReply, KeyFilter, MembersReply, NamespaceReply, ScanReply, ScanRequest, SlotReply,
    },
};
use bytes::Bytes;
use shoal_proto::types::{Key, Keyspace, NamespaceLevels, NodeId, UnixMillis};
use std::time::Duration;

impl Coordinator {
    /// The first name of [`Self::batched_reads`].
    #[deprecated(note = "it is called `batched_reads`")]
    #[must_use]
    pub fn digest_reads(&self, now: UnixMillis) -> BatchedReads {
        self.batched_reads(now)
    }
}

macro_rules! forward {
    ($($name:ident($($argument:ident: $type:ty),*) -> $reply:ty = $part:ident.$method:ident($($first:expr)?);)*) => {
        impl Coordinator {$(
            #[doc = concat!("Calls `", stringify!($part.$method), "` of [`Coordinator::operations`].")]
            #[deprecated(note = "use `operations()`")]
            pub async fn $name(&self, $($argument: $type),*) -> Result<$reply, CoordinatorError> {
                self.operations.$part.$method($($first,)? $($argument),*).await
            }
        )*}
    };
}

forward! {
    add_member(node: &NodeId, replaces: Option<&NodeId>, options: &RequestOptions) -> MembersReply = members.add();
    remove_member(node: &NodeId, accept_loss: bool, options: &RequestOptions) -> MembersReply = members.remove();
    set_replicas(replicas: usize, options: &RequestOptions) -> MembersReply = members.set_replicas();
    leave(patience: Duration) -> () = members.leave();
    set_namespace(prefix: &Bytes, levels: NamespaceLevels, options: &RequestOptions) -> NamespaceReply = namespaces.set();
    flush(prefix: &Bytes, swept: bool, options: &RequestOptions) -> FlushReply = keyspaces.flush();
    scan(request: &ScanRequest, options: &RequestOptions) -> ScanReply = scanner.scan_in(Keyspace::FIRST);
    keys(filter: &KeyFilter, options: &RequestOptions) -> ScanReply = scanner.keys_in(Keyspace::FIRST);
    random_key(options: &RequestOptions) -> ScanReply = scanner.random_key_in(Keyspace::FIRST);
    keys_in_slot(slot: u16, limit: u32, options: &RequestOptions) -> SlotReply = scanner.slot_keys_in(Keyspace::FIRST);
    explain(key: Key, options: &RequestOptions) -> Explanation = explainer.explain();
}
