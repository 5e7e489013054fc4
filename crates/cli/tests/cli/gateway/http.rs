//! Starts a gateway, and calls its JSON API over plain sockets.

use crate::harness::{Network, command, eventually, path};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pbft_localnet::Process;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

/// A running `pbft gateway`.
pub struct Gateway {
    pub process: Process,
    pub url: String,
    /// The token that calls and streams carry.
    pub token: Option<String>,
}

/// A streaming call.
pub struct Stream(BufReader<TcpStream>);

pub fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64.encode(bytes)
}

impl Gateway {
    /// Starts a gateway on a free port. `home` is relative to the network's folder.
    pub fn start(network: &Network, home: &str, options: &[&str]) -> Self {
        let (mut command, home) = (command(), network.folder().join(home));
        command.args(["gateway", "--listen", "127.0.0.1:0", "--home", path(&home)]).args(options).env("PBFT_TIMEOUT", "60s");
        let log = tempfile::NamedTempFile::new_in(network.folder()).unwrap().keep().unwrap().1;
        Self::wait_for(Process::spawn(&mut command, log).unwrap(), "Serving the etcd v3 API at ")
    }

    /// Starts `pbft devnet --etcd` with further options, such as `--latency` and `--byzantine`. The homes are in `folder/net`.
    pub fn of_devnet(folder: &Path, options: &[&str]) -> Self {
        let mut command = command();
        command.args(["devnet", "--base-port", "0", "--etcd", "127.0.0.1:0", "--home"]).arg(folder.join("net")).args(options);
        let process = Process::spawn(&mut command, folder.join("log")).unwrap();
        let gateway = Self::wait_for(process, "The etcd API is at ");
        eventually("the gateway to be ready", || (gateway.get("/readyz").0 == 200).then_some(()));
        gateway
    }

    /// Waits until a process prints `announcement`, followed by a URL.
    pub fn wait_for(mut process: Process, announcement: &str) -> Self {
        let url = eventually("the gateway to listen", || {
            assert_eq!(process.exit_status(), None, "{}", process.log());
            Some(process.log().split_once(announcement)?.1.split_once('\n')?.0.trim_end_matches(':').to_owned())
        });
        Self { process, url, token: None }
    }

    pub fn connect(&self) -> TcpStream {
        let socket = TcpStream::connect(self.url.split_once("://").unwrap().1).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        socket.set_nodelay(true).unwrap();
        socket
    }

    /// Sends a request that starts with `head`, and returns the status and the body.
    pub fn request(&self, head: &str, body: &str) -> (u16, String) {
        let (mut socket, mut response) = (self.connect(), String::new());
        socket
            .write_all(format!("{head}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len()).as_bytes())
            .unwrap();
        socket.read_to_string(&mut response).unwrap();
        (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
    }

    fn head(&self, route: &str) -> String {
        let header = self.token.as_ref().map(|token| format!("\r\nAuthorization: {token}"));
        format!("POST /v3/{route} HTTP/1.1{}", header.unwrap_or_default())
    }

    #[track_caller]
    pub fn log_in(&mut self, name: &str, password: &str) {
        self.token =
            self.call("auth/authenticate", json!({ "name": name, "password": password }))["token"].as_str().map(str::to_owned);
    }

    pub fn get(&self, path: &str) -> (u16, String) {
        self.request(&format!("GET {path} HTTP/1.1"), "")
    }

    /// Makes a call that must succeed. Of the response's header, only the revision is kept.
    #[track_caller]
    pub fn call(&self, route: &str, request: Value) -> Value {
        let (status, body) = self.request(&self.head(route), &request.to_string());
        assert_eq!(status, 200, "{body}");
        shorten_header(serde_json::from_str(&body).unwrap())
    }

    /// Makes a call that must fail, and returns the HTTP status, the gRPC code and the message.
    #[track_caller]
    pub fn error(&self, route: &str, request: impl ToString) -> String {
        let (status, body) = self.request(&self.head(route), &request.to_string());
        let body: Value = serde_json::from_str(&body).unwrap();
        format!("{status} {} {}", body["code"], body["message"].as_str().unwrap())
    }

    #[track_caller]
    pub fn put(&self, key: &str, value: impl AsRef<[u8]>) -> Value {
        self.call("kv/put", json!({ "key": base64(key), "value": base64(value) }))
    }

    pub fn stream(&self, route: &str) -> Stream {
        self.stream_with(route, &[])
    }

    /// Opens a stream, and sends its first requests in the same write as the headers. They share a chunk, so that the gateway gets
    /// them together however slowly it runs.
    pub fn stream_with(&self, route: &str, requests: &[Value]) -> Stream {
        let mut socket = BufReader::new(self.connect());
        // An empty chunk would end the body.
        let body = if requests.is_empty() { String::new() } else { chunk(requests) };
        let call = format!("{}\r\nTransfer-Encoding: chunked\r\n\r\n{body}", self.head(route));
        socket.get_mut().write_all(call.as_bytes()).unwrap();
        Stream(socket)
    }

    /// Opens a stream with one watcher.
    pub fn watch(&self, request: Value) -> Stream {
        let mut stream = self.stream("watch");
        stream.send(json!({ "create_request": request }));
        assert_eq!(stream.status(), 200);
        assert_eq!(stream.next()["created"], true);
        stream
    }
}

fn chunk(requests: &[Value]) -> String {
    let text: String = requests.iter().map(Value::to_string).collect();
    format!("{:x}\r\n{text}\r\n", text.len())
}

impl Stream {
    /// Reads the response's headers, and returns its status.
    pub fn status(&mut self) -> u16 {
        let head: Vec<String> = self.0.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        head[0][9..12].parse().unwrap()
    }

    pub fn send(&mut self, request: Value) {
        self.0.get_mut().write_all(chunk(&[request]).as_bytes()).unwrap();
    }

    /// Reads one chunk, which must be one message.
    pub fn next(&mut self) -> Value {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        let mut chunk = vec![0; usize::from_str_radix(line.trim(), 16).unwrap() + 2];
        self.0.read_exact(&mut chunk).unwrap();
        let message: Value = serde_json::from_slice(&chunk).unwrap();
        message.get("result").cloned().map_or(message, shorten_header)
    }

    pub fn exchange(&mut self, request: Value) -> Value {
        self.send(request);
        self.next()
    }

    /// The next `count` events, however they are grouped.
    pub fn events(&mut self, count: usize) -> Vec<Value> {
        let mut events = Vec::new();
        while events.len() < count {
            events.append(self.next()["events"].as_array_mut().unwrap());
        }
        events
    }
}

fn shorten_header(mut response: Value) -> Value {
    response["header"] = response["header"]["revision"].clone();
    response
}
