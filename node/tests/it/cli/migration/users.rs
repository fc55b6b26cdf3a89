//! The users of a Redis ACL file move in.

use super::{ask, cluster, run, shoal};
use crate::support::cluster::connect_by;
use serde_json::json;
use std::fs;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acl_file_replaces_its_users_names_other_lines_and_opens_no_cluster() {
    let ((cluster, client), folder) = (cluster(1).await, tempfile::tempdir().unwrap());
    run(&client, "ACL SETUSER shop on ~old:*").await;
    let [file, token] = ["users.txt", "token"].map(|name| folder.path().join(name).display().to_string());
    let lines = [
        "\u{feff}user default on >first ~* &* +@all",
        "user shop on >second ~shop:* +get",
        "user picky on >third (+get ~a)",
        "user shop off",
        "requirepass fourth",
    ];
    fs::write(&file, lines.join("\r\n")).unwrap();
    let said = shoal(&cluster, &format!("import {file}"), 1).await;
    let report = said.json();
    assert_eq!(report["users"], json!(["shop", "default"]));
    assert_eq!([0, 1, 2].map(|at| &report["skipped_lines"][at]["line"]), [3, 4, 5]);
    assert!(!said.text().contains("third") && !said.text().contains("fourth"), "{report}");
    let admin = connect_by(&format!("redis://:first@{}", cluster.resp(0))).await.unwrap();
    let users = ask::<Vec<String>>(&admin, "ACL LIST").await.join("\n");
    assert!(users.contains("~shop:*") && !users.contains("~old:*") && !users.contains("picky"), "{users}");

    fs::write(&token, "first").unwrap();
    fs::write(&file, "user default on nopass ~* &* +@all").unwrap();
    let said = shoal(&cluster, &format!("import {file} --token-file {token}"), 1).await;
    assert!(said.text().contains("would open the cluster"), "{}", said.text());
}
