//! Libraries of functions travel both ways, and an export tells what some servers cannot take.

use super::{Client, Redis, ask, cluster, run, send, shoal, source::following};
use crate::support::ports::free_addresses;
use tempfile::tempdir;

async fn load(client: &Client, name: &str, answer: u32) {
    let source =
        format!("#!lua name={name}\nredis.register_function('{name}', function() return {answer} end)");
    send::<()>(client, "FUNCTION LOAD REPLACE ?", source.as_bytes()).await.unwrap();
}

async fn call(client: &Client, name: &str) -> Option<u32> {
    send(client, &format!("FCALL {name} 0"), b"").await.ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis 7 or Valkey"]
async fn an_import_brings_libraries_and_follows_their_changes() {
    let redis = Redis::start("").await;
    let (source, (cluster, target)) = (&redis.client, cluster(1).await);
    for name in ["kept", "replaced", "deleted"] {
        load(source, name, 1).await;
    }
    let mut import = following(&cluster, &redis.url()).await;
    load(source, "replaced", 2).await;
    run(source, "FUNCTION DELETE deleted").await;
    redis.wait("waits").await;
    for (name, answer) in [("kept", Some(1)), ("replaced", Some(2)), ("deleted", None)] {
        assert_eq!(call(&target, name).await, answer, "{name}");
    }
    let dump: Vec<u8> = ask(source, "FUNCTION DUMP").await;
    load(source, "replaced", 3).await;
    load(source, "later", 1).await;
    send::<()>(source, "FUNCTION RESTORE ? FLUSH", &dump).await.unwrap();
    redis.wait("waits").await;
    for (name, answer) in [("kept", Some(1)), ("replaced", Some(2)), ("later", None)] {
        assert_eq!(call(&target, name).await, answer, "{name} after a restore");
    }
    run(source, "FUNCTION FLUSH").await;
    import.signal("INT");
    assert_eq!(import.ended().await.code(), Some(0), "{}", import.stdout());
    assert_eq!(call(&target, "kept").await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis 7 or Valkey"]
async fn an_export_has_the_libraries_or_says_that_it_lacks_them() {
    let ((cluster, client), folder) = (cluster(1).await, tempdir().unwrap());
    load(&client, "outgoing", 7).await;
    let file = folder.path().join("dump.rdb").display().to_string();
    let said = shoal(&cluster, &format!("export {file}"), 1).await;
    assert!(said.text().contains("libraries of functions (see --format)"), "{}", said.text());

    shoal(&cluster, &format!("export {file} --format redis"), 0).await;
    run(&client, "FUNCTION FLUSH").await;
    shoal(&cluster, &format!("import {file}"), 0).await;
    assert_eq!(call(&client, "outgoing").await, Some(7));
    // Redis 7.0 and 7.2 read the same records under a lower version. A checksum of zero is not checked.
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[..9].copy_from_slice(b"REDIS0010");
    *bytes.last_chunk_mut().unwrap() = [0; 8];
    std::fs::write(&file, bytes).unwrap();
    let loaded = Redis::start_in(folder, free_addresses().resp, "").await;
    assert_eq!(call(&loaded.client, "outgoing").await, Some(7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_library_fails_a_restore_and_is_skipped_by_an_import() {
    let ((cluster, client), folder) = (cluster(1).await, tempdir().unwrap());
    load(&client, "taken", 1).await;
    let file = folder.path().join("backup").display().to_string();
    shoal(&cluster, &format!("backup {file}"), 0).await;
    run(&client, "FUNCTION FLUSH").await;
    let rival = b"#!lua name=rival\nredis.register_function('taken', function() return 2 end)";
    send::<()>(&client, "FUNCTION LOAD ?", rival).await.unwrap();
    let said = shoal(&cluster, &format!("restore {file}"), 2).await;
    assert!(said.stderr.contains("cannot restore a library of functions"), "{}", said.stderr);
    shoal(&cluster, &format!("import {file}"), 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_format_chooses_the_width_of_a_disputed_length_and_the_export_warns() {
    let ((cluster, client), folder) = (cluster(1).await, tempdir().unwrap());
    let (value, file) = (vec![b'x'; 16_378], folder.path().join("dump.rdb"));
    send::<()>(&client, "XADD events 1 body ?", &value).await.unwrap();
    for (format, length) in
        [("portable", &b"x\x00\xff\xff"[..]), ("redis", b"x\x7f\xff"), ("valkey", b"x\x7f\xff")]
    {
        let said = shoal(&cluster, &format!("export {} --format {format}", file.display()), 0).await;
        assert!(said.stderr.contains("warning: the stream events"), "{}", said.stderr);
        assert!(std::fs::read(&file).unwrap().windows(length.len()).any(|it| it == length), "{format}");
        run(&client, "DEL events").await;
        shoal(&cluster, &format!("import {}", file.display()), 0).await;
        let entries: Vec<(String, (String, Vec<u8>))> =
            ask::<Vec<Vec<_>>>(&client, "XRANGE events - +").await.concat();
        assert!(entries == [("1-0".into(), ("body".into(), value.clone()))], "{format}");
    }
}
