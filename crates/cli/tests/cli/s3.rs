//! Tests `pbft backup run` against a mock of a bucket with Object Lock, which also hands out a pod's credentials.

use crate::harness::{Network, assert_contains, eventually};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

const CREDENTIALS: &str = r#"{"AccessKeyId":"pod","SecretAccessKey":"secret","Token":"token","Expiration":"2999-01-01T00:00:00Z"}"#;

#[derive(Default)]
struct Bucket(BTreeMap<String, Vec<u8>>);

impl Bucket {
    fn serve(&mut self, mut socket: &TcpStream) {
        let mut reader = BufReader::new(socket);
        let head: Vec<String> = reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        let Some(call) = head.first() else { return };
        let headers: BTreeMap<&str, &str> = head.iter().filter_map(|line| line.split_once(": ")).collect();
        let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body).unwrap();
        let (status, answer) = self.answer(call, &headers, body);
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
            if !headers.contains_key("x-amz-checksum-sha256") || (key.ends_with(".json") && !headers.contains_key("if-none-match"))
            {
                return (400, Vec::new());
            }
            self.0.insert(key.to_owned(), body);
            return (200, Vec::new());
        }
        let Some((_, prefix)) = key.split_once("prefix=") else {
            return self.0.get(key).map_or((404, Vec::new()), |bytes| (200, bytes.clone()));
        };
        let item = |(key, bytes): (&String, &Vec<u8>)| {
            format!(
                "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2020-01-01T00:00:00Z</LastModified></Contents>",
                bytes.len()
            )
        };
        let items: String = self.0.iter().filter(|(key, _)| prefix.starts_with(key.split('/').next().unwrap())).map(item).collect();
        (200, format!("<ListBucketResult>{items}</ListBucketResult>").into())
    }
}

#[test]
fn a_backup_uses_a_pods_credentials_sends_checksums_and_writes_its_manifest_conditionally() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut bucket = Bucket::default();
        listener.incoming().for_each(|socket| bucket.serve(&socket.unwrap()));
    });
    let network = Network::start(None);
    network.succeed("put key value");
    network.shell().write("token", "of-the-pod");
    // An empty environment keeps the developer's own credentials and proxies out.
    let script = format!(
        "env -i AWS_ENDPOINT_URL={url} AWS_ALLOW_HTTP=true AWS_CONTAINER_CREDENTIALS_FULL_URI={url}/credentials \
         AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=token '{}' backup run s3://vault --home net/replica-0 || test $? = 1",
        env!("CARGO_BIN_EXE_pbft")
    );
    let said = eventually("a current backup", || Some(network.shell().script(&script)).filter(|said| !said.is_empty()));
    assert_contains(said, "NOT encrypted");
}
