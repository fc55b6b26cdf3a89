//! What a failed test tells: its shrunk run, the command that repeats that, and a timeline.
//!
//! The tests that should panic are run again by others, which read their output.

use shoal_client::{CallOptions, Consistency, Key, Value};
use shoal_sim::{Simulation, fault::FaultKind};
use std::{collections::HashSet, env, fs, process::Command, time::Duration};
use tokio::time::{Instant, sleep_until, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// Runs a test of this file with these variables, and returns its failure.
fn fail(test: &str, variables: &str) -> String {
    let mut command = Command::new(env::current_exe().unwrap());
    // A backtrace names its thread, whose id differs.
    command.args(["--exact", &format!("failures::{test}"), "--nocapture"]).env("RUST_BACKTRACE", "0");
    let variables = variables.split("SHOAL_").filter_map(|it| it.trim().split_once('='));
    command
        .env_remove("SHOAL_SHRINK")
        .envs(variables.map(|(name, value)| (format!("SHOAL_{name}"), value.trim_matches('\''))));
    let said = String::from_utf8(command.output().unwrap().stderr).unwrap();
    said[said.find("\nseed ").expect(&said)..].to_owned()
}

fn fact<'a>(said: &'a str, name: &str) -> &'a str {
    said.lines().find_map(|line| line.strip_prefix(name)).expect(said).trim()
}

fn page(said: &str) -> String {
    fs::read_to_string(fact(said, "timeline:")).unwrap()
}

/// Runs `test` as the failure says, and demands the same run.
fn assert_repeats(test: &str, said: &str) {
    let (first, (variables, command)) = (page(said), fact(said, "replay:").split_once(" cargo ").unwrap());
    assert!(command.starts_with(&format!("test -p shoal-sim -- --exact failures::{test} ")), "{command}");
    let again = fail(test, variables);
    assert_eq!((fact(&again, "trace:"), page(&again)), (fact(said, "trace:"), first));
}

#[test]
#[should_panic(expected = "<b>wrong")]
fn under_faults() {
    Simulation::with_nodes(3).faults(FaultKind::ALL).run(async |cluster| {
        let client = cluster.client().await;
        for number in (0..30).collect::<HashSet<u32>>() {
            client.get(Key::new(number.to_string())?, &CallOptions::default()).await.ok();
            cluster.sleep(Duration::from_millis(200)).await;
        }
        tracing::info!(answer = 42, "the end");
        panic!("<b>wrong");
    });
}

#[test]
fn a_failure_repeats_byte_for_byte_and_leaves_a_timeline() {
    let fail = |seed| fail("under_faults", &format!("SHOAL_SEEDS={seed} SHOAL_SHRINK=0"));
    let said = fail(917);
    assert!(fact(&said, "replay:").starts_with("SHOAL_SEEDS=917 cargo test"));
    let first = page(&said);
    for part in ["&lt;b&gt;wrong", "the end answer=42", "get 29 -&gt; ", "<i class=\"fault\"", "failures.rs"]
    {
        assert!(first.contains(part), "{part}");
    }
    assert_eq!((&said, first), (&fail(917), page(&said)));
    assert_ne!(fact(&said, "trace:"), fact(&fail(918), "trace:"));
}

/// It needs two of its steps, and a pause of any node.
#[test]
#[should_panic(expected = "a node was paused")]
fn of_two_steps_and_a_fault() {
    Simulation::with_nodes(3).faults([FaultKind::Pause]).run(async |cluster| {
        let client = cluster.client().await.with_consistency(Consistency::All);
        let mut taken = Vec::new();
        for number in 0..20 {
            taken.extend(cluster.step("it's a step").await.then_some(number));
        }
        assert!(taken.contains(&3), "another failure");
        let (key, value, options) = (Key::new("k")?, Value::new("v")?, CallOptions::default());
        let mut was_paused = false;
        // The first fault begins within two seconds.
        for _ in 0..15 {
            let begun = Instant::now();
            was_paused |=
                timeout(SECOND / 5, client.set(key.clone(), value.clone(), None, &options)).await.is_err();
            sleep_until(begun + SECOND / 4).await;
        }
        assert!(!was_paused || !taken.contains(&17), "a node was paused");
        Ok(())
    });
}

#[test]
fn a_failure_shrinks_to_the_steps_that_it_needs_and_one_command_repeats_that() {
    let said = fail("of_two_steps_and_a_fault", "SHOAL_SEEDS=917");
    let (shrunk, replay) = (fact(&said, "shrunk:"), fact(&said, "replay:"));
    assert!(shrunk.starts_with("3 of ") && shrunk.contains("with 1 of "), "{said}");
    assert!(replay.contains("=test.it-s-a-step:3@") && replay.contains(",17@"), "{said}");
    assert_repeats("of_two_steps_and_a_fault", &said);
}

#[test]
#[should_panic(expected = "steps are too many")]
fn of_many_steps_in_the_second_simulation() {
    for most in [200, 99] {
        Simulation::with_nodes(1).run(async move |cluster| {
            let mut taken = 0;
            for _ in 0..200 {
                taken += u32::from(cluster.step("step").await);
            }
            assert!(most < 200 || taken == 200, "the first simulation has lost steps");
            if taken > most { Err(format!("{taken} steps are too many").into()) } else { Ok(()) }
        });
    }
}

#[test]
fn a_long_list_of_steps_is_repeated_from_a_file() {
    let said = fail("of_many_steps_in_the_second_simulation", "SHOAL_SEEDS=917 SHOAL_SHRINK=10");
    assert!(
        fact(&said, "shrunk:").starts_with("100 of 200 ") && fact(&said, "replay:").contains("='@"),
        "{said}"
    );
    assert_repeats("of_many_steps_in_the_second_simulation", &said);
}

#[test]
#[should_panic(expected = "after the loop")]
fn after_a_loop() {
    Simulation::with_nodes(1).time_limit(10 * SECOND).run(async |cluster| {
        while !cluster.step("try").await {}
        panic!("after the loop");
    });
}

#[test]
fn a_loop_that_needs_its_step_does_not_hang_the_shrinking() {
    let said = fail("after_a_loop", "SHOAL_SEEDS=917");
    assert!(said.contains("after the loop") && !said.contains("SHOAL_STEPS"), "{said}");
}

/// `timelines.py` measures its page in a browser.
#[test]
#[should_panic(expected = "the count")]
fn at_known_times() {
    Simulation::with_nodes(3).run(async |cluster| {
        let (client, options, key) = (cluster.client_of(0).await, CallOptions::default(), Key::new("count")?);
        client.hash(Key::new("cart")?).set([("lamp", "2")], None).await?;
        for _ in 0..2 {
            client.lock(Key::new("lock")?, 60 * SECOND, &options).await?;
        }
        tracing::info!("zero");
        let zero = Instant::now();
        let at = |seconds: u32| sleep_until(zero + seconds * SECOND);
        at(1).await;
        cluster.partition(&[2]).await;
        at(3).await;
        cluster.heal().await;
        at(4).await;
        cluster.pause(0).await;
        let timed = CallOptions { timeout: Some(SECOND), ..options };
        client.increment(Key::new("late")?, 1, None, &timed).await.unwrap_err();
        timeout(SECOND / 2, client.delete(Key::new("dropped")?, &options)).await.unwrap_err();
        at(6).await;
        cluster.resume(0).await;
        at(20).await;
        cluster.host("worker").cut_off();
        client.increment(key.clone(), 5, None, &options).await?;
        client.increment(Key::new("cart")?, 1, None, &options).await.unwrap_err();
        at(21).await;
        panic!("the count is {:?}", client.get(key, &options).await?.value);
    });
}

#[test]
fn a_timeline_has_each_call_with_its_answer_and_its_effect() {
    let page = page(&fail("at_known_times", "SHOAL_SEEDS=917")).replace("&quot;", "'").replace("&gt;", ">");
    let log = page.split_once("id=\"log\"").unwrap().1.lines().next().unwrap();
    for parts in [
        ["\"write\"", "edit_collection cart", "'lamp'", "-> ok"],
        ["\"write\"", "lock lock", "for 60000 ms", "-> Token("],
        ["\"write\"", "lock lock", "for 60000 ms", "-> refused"],
        ["\"write doubt\"", "increment late", "by 1", "(may have taken effect)"],
        ["\"write doubt\"", "delete dropped", "-> no answer", "(may have taken effect)"],
        ["\"write failed\"", "increment cart", "by 1", "(has not taken effect)"],
        ["\"write named\"", "increment count", "by 5", "(5)"],
        ["\"read named\"", "get count", "-> '5'", "version"],
    ] {
        assert!(
            log.split("</div>").any(|line| parts.iter().all(|part| line.contains(part))),
            "{parts:?} in {log}"
        );
    }
    assert!(page.contains("Calls: 8. Faults: 3."));
}
