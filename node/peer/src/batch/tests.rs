use super::*;
use proptest::{collection::vec, option, prelude::*};
use shoal_proto::types::{Version, WriteAnswer};

fn tag() -> impl Strategy<Value = Tag> {
    (1..u64::MAX).prop_map(|bits| Tag::from_bits(bits).unwrap())
}

fn expiry() -> impl Strategy<Value = Option<UnixMillis>> {
    option::of((1..=UnixMillis::MAX.0).prop_map(UnixMillis))
}

prop_compose! {
    fn version()(
        tag in tag(), expires_at in expiry(), touched_at in option::of(tag()), (touch, dead, value_hash) in any::<(u16, bool, u64)>()
    ) -> Version {
        Version { tag, touch, expires_at, touched_at, dead, value_hash }
    }
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    vec(any::<u8>(), 0..40)
}

proptest! {
    #[test]
    fn operations_arrive_as_they_were_packed(
        parts in vec((0..3, any::<(u16, u64)>(), bytes(), tag(), expiry(), bytes()), 0..8)
    ) {
        let mut packed = OpsMut::with_capacity(0);
        let mut sent = Vec::new();
        for (kind, (vnode, fence), key, tag, expires_at, value) in &parts {
            let actions = [Action::Read, Action::ReadVersion, Action::Write { tag: *tag, expires_at: *expires_at, value }];
            let op = Op { vnode: Vnode(*vnode), fence: *fence, key, action: actions[*kind as usize] };
            prop_assert_eq!(packed.push(&op), sent.len());
            sent.push(Some(op));
        }
        let ops = packed.take();
        prop_assert_eq!(ops.iter().collect::<Vec<_>>(), sent);
    }

    #[test]
    fn answers_arrive_as_they_were_packed(
        parts in vec((0..6, version(), any::<[bool; 2]>(), bytes()), 0..8)
    ) {
        let (mut packed, mut sent) = (AnswersMut::default(), Vec::new());
        for (kind, version, [votes, vouches], value) in &parts {
            let answer = [
                Answer::Apart,
                Answer::Abstains,
                Answer::Nothing { evicted: version.touched_at },
                Answer::Held(Held { version: *version, votes: *votes, vouches: *vouches }, value),
                Answer::Written(WriteAnswer { superseded_by: None, was_live: *votes }),
                Answer::Written(WriteAnswer { superseded_by: Some(*version), was_live: *votes }),
            ][*kind as usize];
            packed.push(answer, []);
            sent.push(answer);
        }
        let answers = Answers::new(packed.as_bytes().to_vec().into(), sent.len());
        sent.push(Answer::Apart);
        prop_assert_eq!((0..sent.len()).map(|place| answers.get(place)).collect::<Vec<_>>(), sent);
    }

    /// Small numbers make lengths and kinds that nearly fit.
    #[test]
    fn any_bytes_decode_to_valid_values(bytes in vec(prop_oneof![4 => Just(0), 2 => 0..48_u8, 1 => any::<u8>()], 0..200)) {
        let ops = Ops(bytes.clone().into());
        for (_, entry) in ops.iter().flatten().filter_map(|op| ops.written(&op)) {
            prop_assert!(entry.rank().expires_at <= Some(UnixMillis::MAX));
        }
        let answers = Answers::new(bytes.into(), 8);
        for place in 0..9 {
            if let Answer::Held(held, _) = answers.get(place) {
                prop_assert!(held.version.expires_at <= Some(UnixMillis::MAX));
            }
        }
    }
}

#[test]
fn an_unknown_kind_spoils_only_its_own_operation() {
    let read = Op { vnode: Vnode(1), fence: 2, key: b"k", action: Action::Read };
    let mut packed = OpsMut::with_capacity(0);
    packed.push(&read);
    packed.push(&read);
    let mut bytes = packed.as_bytes().to_vec();
    bytes[4] = u8::MAX;
    assert_eq!(Ops(bytes.into()).iter().collect::<Vec<_>>(), [None, Some(read)]);
}

#[test]
fn an_expiry_at_the_epoch_stays_in_the_past() {
    assert_eq!(Unread(&expiry_bytes(Some(UnixMillis(0)))).expiry(), Some(Some(UnixMillis(1))));
}
