//! Tests `pbft joint` and `pbft history`.

use super::{AS_BETA, AS_OPERATOR, signing_key, with_accounts};
use serde_json::json;
use std::fs;

#[test]
#[ignore = "a long scenario"]
fn r29_a_joint_write_needs_its_second_account_and_a_receipt_proves_its_authors() {
    let network = with_accounts(None);
    network.succeed(&format!("put shared/key 1 {AS_BETA}"));
    network.succeed("del shared/key");
    network.succeed(&format!("account guard shared/ --threshold 2 --of alpha,beta {AS_OPERATOR}"));
    network.refuse("put shared/key 2", "PermissionDenied");

    let is_absent = json!({ "key": "shared/key", "target": "version", "op": "=", "value": 0 });
    let transaction = json!({ "compare": [is_absent], "success": [{ "op": "put", "key": "shared/key", "value": "2\n" }] });
    fs::write(network.folder().join("write.json"), transaction.to_string()).unwrap();
    let [[id, digest], [rival, rival_digest], [withdrawn, _]] = [(); 3].map(|()| {
        let write = &network.succeed("joint propose write.json")["joint_write"];
        ["id", "digest"].map(|field| write[field].as_str().unwrap().to_owned())
    });
    network.refuse(&format!("joint withdraw {withdrawn} {AS_BETA}"), "PermissionDenied");
    network.succeed(&format!("joint withdraw {withdrawn}"));
    assert_eq!(network.succeed(&format!("joint list {AS_BETA}"))["joint_writes"].as_array().unwrap().len(), 2);
    let shown = network.succeed(&format!("joint show {id} {AS_BETA}"));
    assert_eq!(shown["joint_write"]["transaction"], r#"if [version of "shared/key" = 0] then [put "shared/key" = "2\n"] else []"#);

    network.refuse(&format!("joint approve {id} {digest}"), "JointWriteRefused");
    network.refuse(&format!("joint approve {id} {rival_digest} {AS_BETA}"), "JointWriteRefused");
    assert_eq!(network.line("get shared/key").code, 1);
    assert_eq!(network.succeed(&format!("joint approve {id} {digest} {AS_BETA}"))["joint_write"]["state"], "succeeded");
    assert_eq!(network.succeed(&format!("joint approve {id} {digest} {AS_BETA}"))["already_done"], true);
    network.refuse(&format!("joint approve {withdrawn} {rival_digest} {AS_BETA}"), "NoSuchJointWrite");
    assert_eq!(network.line(&format!("joint approve {rival} {rival_digest} {AS_BETA}")).code, 1);

    let [alpha, beta] = ["net/client-0", "net/client-1"].map(|home| signing_key(&network, home));
    let versions = network.succeed("history shared/key")["versions"].clone();
    let [third, second, first] = [0, 1, 2].map(|index| versions[index]["time"].as_str().unwrap());
    assert!(first < second && second < third);
    let lines = [
        format!(r#"revision 4: put "2\n" by account alpha with key {alpha}, approved by alpha and beta, at {third}"#),
        format!("revision 3: deleted by account alpha with key {alpha}, at {second}"),
        format!(r#"revision 2: put "1" by account beta with key {beta}, at {first}"#),
    ];
    assert_eq!(network.line("history shared/key --receipt proof").text().lines().collect::<Vec<_>>(), lines);
    let verified = network.line("receipt verify proof --genesis net/genesis.toml");
    assert!(verified.code == 0 && verified.text().contains(&lines.join("; ")), "{}", verified.text());
}
