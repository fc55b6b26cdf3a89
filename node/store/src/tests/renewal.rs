//! A change of expiry without its value.

use super::*;

#[test]
fn a_renewal_has_the_effect_of_a_put() {
    let (stores, mut rng) = ([(); 2].map(|()| store(1 << 20, 0.1)), StdRng::seed_from_u64(1));
    let ([renewing, putting], mut renewals) = (&stores, 0);
    for step in 10..3_000 {
        let (key, now) = (key(&rng.random_range('a'..='e').to_string()), tag(step).millis());
        let expires_at =
            rng.random_bool(0.9).then(|| UnixMillis(now.0 - 2_000 + rng.random_range(0..90_000)));
        let new = value(step, expires_at, vec![step as u8; [1, 100, 5_000, 40_000][rng.random_range(0..4)]]);
        let entry = match putting
            .peek(HERE, &key, now)
            .filter(|held| held.value().is_some() && rng.random_bool(0.9))
        {
            // Some changes are late, superseded, or of another value.
            Some(held) => {
                let touch = (held.rank().touch + rng.random_range(0..8)).saturating_sub(1).max(1);
                let value = if rng.random_bool(0.9) { held.value() } else { new.value() }.unwrap().clone();
                Entry::live(held.rank().tag, touch, expires_at, value)
                    .touched_at(tag(step - rng.random_range(0..7)))
            }
            None => new,
        };
        let put = |store: &Store| store.put_copy(HERE, &key, &entry, Cause::User, Holders::Several, now);
        let is_renewed = renewing.renew(HERE, &key, &entry.version(), Holders::Several, now);
        renewals += usize::from(is_renewed);
        assert_eq!(
            if is_renewed { PutOutcome::Stored { was_live: true } } else { put(renewing) },
            put(putting)
        );
        let [renewed, stored] = stores.each_ref().map(|store| {
            store.seal(HERE, tag(step - 5));
            store.expire(now, usize::MAX);
            store.check();
            (
                store.stats().entries,
                store.guarded_pressure(),
                store.digests(HERE),
                store.peek(HERE, &key, now),
            )
        });
        assert_eq!(renewed, stored, "step {step}");
    }
    assert!(renewals > 500, "{renewals}");
}
