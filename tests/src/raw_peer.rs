//! A bare QUIC connection to a test replica, for checking how it handles invalid handshakes and frames.

use crate::MAX_WAIT;
use pbft_crypto::{Digest, PublicKey, SecretKey};
use pbft_message::{Hello, ReplicaMessage, Role, codec};
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{ConnectionError, SendStream};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::time::timeout;

/// The bytes before the 32-byte Ed25519 key in a SubjectPublicKeyInfo (RFC 8410, section 4).
const SPKI_PREFIX: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];
/// The bytes before the 32-byte seed in a PKCS#8 document (RFC 8410, section 7).
const PKCS8_PREFIX: [u8; 16] = [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];
/// The first byte of the stream that carries votes.
const VOTES: u8 = 1;

/// A QUIC connection that bypasses `pbft-network`. It can present any key, and does not verify the replica's.
#[derive(Debug)]
pub struct RawPeer {
    connection: quinn::Connection,
    _endpoint: quinn::Endpoint,
}

impl RawPeer {
    /// Connects with this transport key. A refusal may only show up later, in [`close_reason`](Self::close_reason).
    pub async fn connect(key: &SecretKey, to: SocketAddr) -> Result<Self, ConnectionError> {
        Self::connect_with(certified(key, key.public()), pbft_message::alpn(), to).await
    }

    /// Connects with other ALPN protocol names.
    pub async fn connect_with_alpn(alpn: Vec<Vec<u8>>, key: &SecretKey, to: SocketAddr) -> Result<Self, ConnectionError> {
        Self::connect_with(certified(key, key.public()), alpn, to).await
    }

    /// Connects presenting the public key `claimed`, but signs the handshake with `key`.
    pub async fn connect_as(claimed: PublicKey, key: &SecretKey, to: SocketAddr) -> Result<Self, ConnectionError> {
        Self::connect_with(certified(key, claimed), pbft_message::alpn(), to).await
    }

    async fn connect_with(key: CertifiedKey, alpn: Vec<Vec<u8>>, to: SocketAddr) -> Result<Self, ConnectionError> {
        let mut tls = rustls::ClientConfig::builder_with_provider(Arc::new(pbft_network::tls_provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AcceptAnyKey))
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::new(key))));
        tls.alpn_protocols = alpn;
        tls.enable_sni = false;
        tls.resumption = Resumption::disabled();
        let config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).unwrap()));
        let endpoint = quinn::Endpoint::client((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let connecting = endpoint.connect_with(config, to, "replica").unwrap();
        let connection = timeout(MAX_WAIT, connecting).await.expect("the handshake timed out")?;
        Ok(Self { connection, _endpoint: endpoint })
    }

    /// Opens the vote lane with a client's hello. Keep the stream: dropping it closes the lane.
    pub async fn send_client_hello(&self, cluster: Digest) -> SendStream {
        self.send_hello(Hello::new(cluster, Role::Client)).await
    }

    /// Opens the vote lane with the given hello.
    pub async fn send_hello(&self, hello: Hello) -> SendStream {
        let hello = codec::encode(&hello);
        self.open(&[&[VOTES], frame(&hello).as_slice()].concat()).await
    }

    /// Opens a stream and writes `bytes` to it.
    async fn open(&self, bytes: &[u8]) -> SendStream {
        let mut stream = self.connection.open_uni().await.expect("cannot open a stream");
        stream.write_all(bytes).await.expect("cannot write to the stream");
        stream
    }

    /// Accepts the replica's vote lane. Its first frame is the replica's hello.
    pub async fn accept_vote_lane(&self) -> Frames {
        loop {
            let mut stream = timeout(MAX_WAIT, self.connection.accept_uni()).await.expect("no stream").expect("disconnected");
            let mut lane = [0];
            timeout(MAX_WAIT, stream.read_exact(&mut lane)).await.expect("no lane byte").expect("disconnected");
            if lane == [VOTES] {
                return Frames(stream);
            }
        }
    }

    /// Waits until the connection closes. Returns the replica's reason, or else the QUIC error.
    pub async fn close_reason(&self) -> String {
        match timeout(MAX_WAIT, self.connection.closed()).await.expect("the replica did not close the connection") {
            ConnectionError::ApplicationClosed(close) => String::from_utf8_lossy(&close.reason).into_owned(),
            other => other.to_string(),
        }
    }
}

/// A stream of length-prefixed frames from a replica.
#[derive(Debug)]
pub struct Frames(quinn::RecvStream);

impl Frames {
    /// Reads the next frame.
    pub async fn next(&mut self) -> Vec<u8> {
        let mut length = [0; 4];
        self.read(&mut length).await;
        let mut frame = vec![0; u32::from_le_bytes(length) as usize];
        self.read(&mut frame).await;
        frame
    }

    /// Reads the next message for a client. It skips notices of the view, which a slow machine may change at any time.
    pub async fn next_answer(&mut self) -> ReplicaMessage {
        let answer = async {
            loop {
                match codec::decode(&self.next().await).unwrap() {
                    ReplicaMessage::View(_) => {}
                    answer => return answer,
                }
            }
        };
        timeout(MAX_WAIT, answer).await.expect("the replica did not answer")
    }

    async fn read(&mut self, bytes: &mut [u8]) {
        timeout(MAX_WAIT, self.0.read_exact(bytes)).await.expect("the replica did not respond").expect("disconnected");
    }
}

/// Prefixes `bytes` with their length, as on the wire.
pub fn frame(bytes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(bytes.len()).unwrap();
    [length.to_le_bytes().as_slice(), bytes].concat()
}

fn certified(key: &SecretKey, claimed: PublicKey) -> CertifiedKey {
    let document = [PKCS8_PREFIX.as_slice(), key.seed().as_slice()].concat();
    let signing = pbft_network::tls_provider().key_provider.load_private_key(PrivatePkcs8KeyDer::from(document).into()).unwrap();
    let certificate = CertificateDer::from([SPKI_PREFIX.as_slice(), claimed.as_bytes()].concat());
    CertifiedKey::new(vec![certificate], signing)
}

#[derive(Debug)]
struct AcceptAnyKey;

impl ServerCertVerifier for AcceptAnyKey {
    fn verify_server_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _rest: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}
