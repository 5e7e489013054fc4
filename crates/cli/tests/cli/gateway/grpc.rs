//! A gRPC client that writes each message as an HTTP/2 frame of its own, as etcd's Go client does.

use super::http::Gateway;
use std::collections::BTreeMap;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
const INITIAL_WINDOW_SETTING: [u8; 2] = [0, 4];
const CANCELLED: [u8; 4] = [0, 0, 0, 8];
const RECEIVE_WINDOW: [u8; 4] = (1_u32 << 30).to_be_bytes();

/// An HTTP/2 connection. Its methods panic if the gateway closes it.
pub struct Connection {
    socket: BufReader<TcpStream>,
    /// The gateway's window for a new stream.
    pub stream_window: usize,
    pub streams: BTreeMap<u32, Stream>,
    /// The `:authority` of new streams.
    pub authority: &'static str,
}

/// The data that has arrived on a stream.
#[derive(Default)]
pub struct Stream {
    pub messages: Vec<Vec<u8>>,
    pub has_ended: bool,
    /// Whether the gateway has read enough to enlarge the window.
    pub was_read: bool,
    /// The start of the next message.
    pub partial: Vec<u8>,
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

impl Connection {
    pub fn open(gateway: &Gateway) -> Self {
        Self::with_window(gateway, RECEIVE_WINDOW)
    }

    /// A connection that takes only this many bytes of each stream.
    pub fn with_window(gateway: &Gateway, window: [u8; 4]) -> Self {
        let socket = BufReader::new(gateway.connect());
        let mut connection = Self { socket, stream_window: 0, streams: BTreeMap::new(), authority: "localhost" };
        connection.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        connection.write(&frame(SETTINGS, 0, 0, &[&INITIAL_WINDOW_SETTING[..], &window].concat()));
        connection.write(&frame(WINDOW_UPDATE, 0, 0, &RECEIVE_WINDOW));
        connection.read_until(|connection| connection.stream_window > 0);
        connection
    }

    /// Opens a stream and sends `messages` in one burst. Returns the stream's id.
    pub fn stream<'a>(&mut self, method: &str, messages: impl IntoIterator<Item = &'a [u8]>) -> u32 {
        self.stream_at(&format!("/etcdserverpb.{method}"), messages)
    }

    pub fn stream_at<'a>(&mut self, path: &str, messages: impl IntoIterator<Item = &'a [u8]>) -> u32 {
        let id = self.streams.len() as u32 * 2 + 1;
        let headers = [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", path),
            (":authority", self.authority),
            ("content-type", "application/grpc"),
        ];
        let literal = |(name, value): (&str, &str)| {
            [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
        };
        let mut burst = frame(HEADERS, END_HEADERS, id, &headers.map(literal).concat());
        for message in messages {
            burst.extend(frame(DATA, 0, id, &[&[0, 0, 0, 0, message.len() as u8], message].concat()));
        }
        self.write(&burst);
        self.streams.insert(id, Stream::default());
        id
    }

    pub fn cancel(&mut self, id: u32) {
        self.write(&frame(RESET, 0, id, &CANCELLED));
    }

    pub fn read_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        while !is_done(self) {
            let mut head = [0; 9];
            self.socket.read_exact(&mut head).unwrap();
            let [_, high, low, kind, flags, id @ ..] = head;
            let mut payload = vec![0; u16::from_be_bytes([high, low]).into()];
            self.socket.read_exact(&mut payload).unwrap();
            match (kind, self.streams.get_mut(&u32::from_be_bytes(id))) {
                (GO_AWAY, _) => panic!("the gateway closes the connection: {}", payload[8..].escape_ascii()),
                (SETTINGS, _) if flags != ACK => {
                    let window = payload.chunks(6).find_map(|setting| setting.strip_prefix(&INITIAL_WINDOW_SETTING)).unwrap();
                    self.stream_window = u32::from_be_bytes(window.try_into().unwrap()) as usize;
                    self.write(&frame(SETTINGS, ACK, 0, &[]));
                }
                (DATA, Some(stream)) => stream.receive(&payload),
                (WINDOW_UPDATE, Some(stream)) => stream.was_read = true,
                (HEADERS | RESET, Some(stream)) => stream.has_ended |= kind == RESET || flags & END_STREAM != 0,
                _ => {}
            }
        }
    }

    /// Waits until a stream has had `count` messages, and returns them.
    pub fn messages(&mut self, id: u32, count: usize) -> &[Vec<u8>] {
        self.read_until(|connection| connection.streams[&id].has_ended || connection.streams[&id].messages.len() >= count);
        assert!(!self.streams[&id].has_ended, "the stream has ended");
        &self.streams[&id].messages
    }

    fn write(&mut self, bytes: &[u8]) {
        self.socket.get_mut().write_all(bytes).unwrap();
    }
}

impl Stream {
    fn receive(&mut self, bytes: &[u8]) {
        self.partial.extend(bytes);
        let end_of = |length: &[u8]| 5 + u32::from_be_bytes(length.try_into().unwrap()) as usize;
        while let Some(end) = self.partial.get(1..5).map(end_of).filter(|end| *end <= self.partial.len()) {
            self.messages.push(self.partial.drain(..end).skip(5).collect());
        }
    }
}
