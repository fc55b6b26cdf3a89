//! `shoal serve` with settings that make no node.

use crate::support::{
    child::{Process, run, shoal},
    ports::free_addresses,
};
use std::{fs, net::TcpListener};

type Variables<'a> = &'a [(&'a str, &'a str)];

/// Runs `shoal serve` with the arguments and variables; returns what it complains of.
async fn complaint(arguments: &[&str], variables: Variables<'_>) -> String {
    let mut command = shoal();
    command.arg("serve").args(arguments).envs(variables.iter().copied());
    let mut process = Process::start("shoal serve", &mut command);
    let status = process.ended().await;
    assert_eq!(status.code(), Some(2), "{arguments:?}: {}", process.stderr());
    assert_eq!(process.stdout(), "");
    process.stderr()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_faulty_setting_is_named_with_its_value_and_where_it_comes_from() {
    let replicas = shoal_proto::types::MAX_REPLICAS;
    let size = "expected a size such as 512MiB or 4GiB";
    let cases: [(&[&str], Variables<'_>, String); 5] = [
        (
            &["--bootstrap", "--max-memory", "x"],
            &[],
            format!("error: invalid value 'x' for max_memory: {size} (from --max-memory)\n"),
        ),
        (
            &["--bootstrap"],
            &[("SHOAL_MAX_MEMORY", "much")],
            format!("error: invalid value 'much' for max_memory: {size} (from SHOAL_MAX_MEMORY)\n"),
        ),
        (
            &["--bootstrap", "--replicas", "0"],
            &[],
            format!("error: invalid value '0' for replicas: expected 1 to {replicas} (from --replicas)\n"),
        ),
        (
            &[],
            &[],
            "error: seed must be set: name the gossip addresses of the first members (--seed host:7382,...), \
             or found a cluster of this node alone (--bootstrap)\n"
                .into(),
        ),
        (
            &["--bootstrap"],
            &[("SHOAL_SECRET", "short")],
            "error: cluster secret: SHOAL_SECRET holds 5 bytes, 16 to 4096 are allowed\n".into(),
        ),
    ];
    for (arguments, variables, expected) in cases {
        assert_eq!(complaint(arguments, variables).await, expected);
    }
    let both = complaint(&["--bootstrap", "--vnodes", "100", "--gossip-phi", "0"], &[]).await;
    assert!(both.contains("'100' for vnodes") && both.contains("'0' for gossip_phi"), "{both}");
    let flag = complaint(&["--bootstrap", "--max-memry", "1GiB"], &[]).await;
    assert!(flag.contains("unexpected argument '--max-memry'"), "{flag}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_faulty_file_is_named_with_what_is_wrong_in_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("shoal.toml");
    let file = path.display().to_string();
    for (text, expected) in [
        (
            "bootstrap = true\nmax_memry = 5\n",
            format!("error: settings file {file}: unknown setting max_memry\n"),
        ),
        (
            "bootstrap = true\nreplicas = \"many\"\n",
            format!("error: invalid value 'many' for replicas: expected a whole number (from {file})\n"),
        ),
    ] {
        fs::write(&path, text).unwrap();
        assert_eq!(complaint(&["--config", &file], &[]).await, expected);
    }
    fs::write(&path, "bootstrap = true\nreplicas = = 3\n").unwrap();
    let syntax = complaint(&["--config", &file], &[]).await;
    assert!(syntax.starts_with(&format!("error: settings file {file}, line 2: ")), "{syntax}");
    fs::remove_file(&path).unwrap();
    let missing = complaint(&["--config", &file], &[]).await;
    assert!(missing.starts_with(&format!("error: settings file {file}: No such file")), "{missing}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_taken_port_and_a_damaged_state_end_the_process_with_their_names() {
    let directory = tempfile::tempdir().unwrap();
    let state_dir = directory.path().display().to_string();
    let listen = free_addresses();
    let frontends = [listen.resp, listen.http, listen.grpc, listen.gossip].map(|address| address.to_string());
    let [resp, http, grpc, gossip] = &frontends;
    let arguments = [
        "--bootstrap",
        "--log",
        "error",
        "--state-dir",
        &state_dir,
        "--resp",
        resp,
        "--http",
        http,
        "--grpc",
        grpc,
        "--gossip",
        gossip,
    ];
    let taken = TcpListener::bind(listen.http).unwrap();
    let error = complaint(&arguments, &[]).await;
    assert_eq!(error, format!("error: cannot listen on {http} for HTTP: the port is already in use\n"));
    drop(taken);
    let state = directory.path().join("node.state");
    fs::write(&state, "junk").unwrap();
    let error = complaint(&arguments, &[]).await;
    let expected = format!(
        "error: node {gossip}: state file {} is corrupt (not a state file of this version); \
         restore it, or delete it to start as a new node\n",
        state.display()
    );
    assert_eq!(error, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_may_use_the_types_of_toml() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("shoal.toml");
    for (line, shown) in [
        ("single_slot_databases = [0]", "0"),
        ("single_slot_databases = [1, '2', 0xf,]", "1,2,15"),
        ("single_slot_databases = 3", "3"),
        ("region_invalidate = [2026, 'page:']", "2026,page:"),
        (
            "regions = { ap = 'localhost:1', us = ['localhost:2', 'localhost:3'] }",
            "ap=localhost:1,us=localhost:2,us=localhost:3",
        ),
        ("max_memory = 1_000_000_000", "1000000000"),
        ("max_memory = 2e9", "2000000000"),
        ("dead_node_grace = 0", "0"),
        ("gossip_phi = 8.5", "8.5"),
        ("zone = 1", "1"),
        ("compression = false", "off"),
        ("log = false", "off"),
        ("redeliver_pops = 'Yes'", "true"),
        ("io_uring = 0", "false"),
        ("on_loss = 'STOP'", "STOP"),
    ] {
        fs::write(&path, format!("bootstrap = true\nregion = 'eu'\n{line}\n")).unwrap();
        let mut command = shoal();
        command
            .args(["check-config", "--config"])
            .arg(&path)
            .env("SHOAL_REGION_SECRET", "a secret of these regions");
        let mut process = Process::start("shoal check-config", &mut command);
        assert!(process.ended().await.success(), "{line}: {}", process.stderr());
        let (name, told) = (line.split(' ').next().unwrap(), process.stdout());
        let shows = |row: &str| [name, shown].iter().all(|word| row.split_whitespace().any(|it| it == *word));
        assert!(told.lines().any(shows), "{line}: {told}");
    }
}

#[tokio::test]
async fn a_log_in_json_has_one_object_a_line_up_to_the_last_error() {
    let (taken, folder) = (TcpListener::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap());
    let state = format!("{}/\"\n\x1b[2J", folder.path().display());
    let (resp, listen) = (taken.local_addr().unwrap(), free_addresses());
    let ports =
        format!("--resp={resp} --http={} --grpc={} --gossip={}", listen.http, listen.grpc, listen.gossip);
    let flags = ports.split(' ').chain(["--bootstrap", "--log-format=json", "--state-dir", &state]);
    let log = complaint(&Vec::from_iter(flags), &[]).await;
    let lines: Vec<serde_json::Value> =
        log.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    let start = lines.iter().find(|line| line["fields"]["message"] == "starting").unwrap();
    assert!(start["level"] == "INFO" && start["fields"]["state_dir"] == state, "{log}");
    assert!(humantime::parse_rfc3339(start["timestamp"].as_str().unwrap()).is_ok(), "{log}");
    let last = lines.last().unwrap();
    assert!(last["level"] == "ERROR" && last.to_string().contains(&resp.to_string()), "{log}");
}

#[tokio::test]
async fn a_redis_conf_is_translated_and_fails_the_check() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "\u{feff}# ours\r\nmaxmemory 2gb\r\n").unwrap();
    let said = run(&["check-config", "--config", file.path().to_str().unwrap()], b"").await;
    assert!(said.text().ends_with("2     maxmemory  max_memory = \"2GiB\"\n"), "{}", said.text());
    assert!(said.code == Some(2) && said.stderr.contains("is a redis.conf"), "{}", said.stderr);

    fs::write(&file, "bind 10.0.0.1\nport 0\ntls-port 6380\n").unwrap();
    let said = run(&["check-config", "--config", file.path().to_str().unwrap()], b"").await;
    assert!(said.text().contains("10.0.0.1:6380"), "{}", said.text());
    assert!(
        said.stderr.contains("noeviction") && said.stderr.contains("tls_client_ca_file"),
        "{}",
        said.stderr
    );
}

#[tokio::test]
async fn a_memcached_conf_is_translated_and_fails_the_check() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "-d\nlogfile /var/log/cache.log\n-m 2048\n").unwrap();
    let said = run(&["check-config", "--config", file.path().to_str().unwrap()], b"").await;
    assert!(said.text().ends_with("max_memory = \"2GiB\"\n"), "{}", said.text());
    assert!(said.code == Some(2) && said.stderr.contains("is a memcached.conf"), "{}", said.stderr);
}

#[tokio::test]
async fn a_file_is_found_beside_the_settings_that_name_it() {
    let directory = tempfile::tempdir().unwrap();
    let config = directory.path().join("shoal.toml");
    fs::write(&config, "bootstrap = true\npassword_file = \"clients.password\"").unwrap();
    let check = async || run(&["check-config", "--config", config.to_str().unwrap()], b"").await;
    assert_eq!(check().await.code, Some(2));
    fs::write(directory.path().join("clients.password"), "a password of some length").unwrap();
    let said = check().await;
    assert!(said.text().contains("for clients default"), "{}", said.stderr);
}
