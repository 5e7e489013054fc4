//! Tests `pbft backup run` against a mock of a bucket with Object Lock, which also hands out a pod's credentials.

use crate::harness::{Network, assert_contains, eventually};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

const CREDENTIALS: &str = r#"{"AccessKeyId":"pod","SecretAccessKey":"secret","Token":"token","Expiration":"2999-01-01T00:00:00Z"}"#;

#[derive(Default)]
struct Bucket {
    files: BTreeMap<String, Vec<u8>>,
    refuses_checksums: bool,
    /// The status that answers a manifest once it is stored, if not 200.
    lost_answer: Option<u16>,
}

/// The status for which the mock closes the connection instead.
const NO_ANSWER: u16 = 0;

impl Bucket {
    fn serve(&mut self, mut socket: &TcpStream) {
        let mut reader = BufReader::new(socket);
        let head: Vec<String> = reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        let Some(call) = head.first() else { return };
        let headers: BTreeMap<&str, &str> = head.iter().filter_map(|line| line.split_once(": ")).collect();
        let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body).unwrap();
        let (status, answer) = self.answer(call, &headers, body);
        if status == NO_ANSWER {
            return;
        }
        let head = format!("HTTP/1.1 {status} -\r\nconnection: close\r\netag: \"1\"\r\ncontent-length: {}\r\n\r\n", answer.len());
        socket.write_all(&[head.into_bytes(), answer].concat()).unwrap();
    }

    fn answer(&mut self, call: &str, headers: &BTreeMap<&str, &str>, body: Vec<u8>) -> (u16, Vec<u8>) {
        let key = call.split(' ').nth(1).unwrap().trim_start_matches("/vault/");
        if key == "/credentials" && headers["authorization"] == "of-the-pod" {
            return (200, CREDENTIALS.into());
        }
        if !headers["authorization"].contains("Credential=pod/") {
            return (403, Vec::new());
        }
        if call.starts_with("PUT") {
            let (is_manifest, is_conditional) = (key.ends_with(".json"), headers.contains_key("if-none-match"));
            if headers.contains_key("x-amz-checksum-sha256") == self.refuses_checksums || (is_manifest && !is_conditional) {
                return (400, Vec::new());
            }
            if is_conditional && self.files.contains_key(key) {
                return (412, Vec::new());
            }
            self.files.insert(key.to_owned(), body);
            return (self.lost_answer.filter(|_| is_manifest).unwrap_or(200), Vec::new());
        }
        let Some((_, prefix)) = key.split_once("prefix=") else {
            return self.files.get(key).map_or((404, Vec::new()), |bytes| (200, bytes.clone()));
        };
        let item = |(key, bytes): (&String, &Vec<u8>)| {
            format!(
                "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2020-01-01T00:00:00Z</LastModified></Contents>",
                bytes.len()
            )
        };
        let items: String =
            self.files.iter().filter(|(key, _)| prefix.starts_with(key.split('/').next().unwrap())).map(item).collect();
        (200, format!("<ListBucketResult>{items}</ListBucketResult>").into())
    }
}

/// Backs a replica up to `bucket`, and returns what the command printed.
fn back_up(network: &Network, mut bucket: Bucket, variables: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().for_each(|socket| bucket.serve(&socket.unwrap())));
    network.shell().write("token", "of-the-pod");
    // An empty environment keeps the developer's own credentials and proxies out.
    let script = format!(
        "env -i AWS_ENDPOINT_URL={url} AWS_ALLOW_HTTP=true AWS_CONTAINER_CREDENTIALS_FULL_URI={url}/credentials {variables} \
         AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=token '{}' backup run s3://vault --home net/replica-0 --unencrypted || test $? = 1",
        env!("CARGO_BIN_EXE_pbft")
    );
    eventually("a current backup", || Some(network.shell().script(&script)).filter(|said| !said.is_empty()))
}

fn network_with_data() -> Network {
    let network = Network::start(None);
    network.succeed("put key value");
    network
}

#[test]
fn a_backup_uses_a_pods_credentials_sends_checksums_and_writes_its_manifest_conditionally() {
    assert_contains(back_up(&network_with_data(), Bucket::default(), ""), "NOT encrypted");
}

#[test]
#[ignore = "a long scenario"]
fn a_backup_succeeds_although_the_answer_to_its_manifest_is_lost() {
    let network = network_with_data();
    for status in [500, NO_ANSWER] {
        let bucket = Bucket { lost_answer: Some(status), ..Bucket::default() };
        assert_contains(back_up(&network, bucket, ""), "NOT encrypted");
    }
}

#[test]
#[ignore = "a long scenario"]
fn a_variable_omits_the_checksums_that_a_server_refuses() {
    let bucket = Bucket { refuses_checksums: true, ..Bucket::default() };
    assert_contains(back_up(&network_with_data(), bucket, "AWS_REQUEST_CHECKSUM_CALCULATION=WHEN_REQUIRED"), "NOT encrypted");
}
