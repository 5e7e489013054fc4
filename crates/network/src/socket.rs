//! UDP socket setup and QUIC configuration.

use crate::congestion::ByDistanceFactory;
use crate::directory::{Class, Directory};
use crate::listen::bind_socket;
use crate::settings::Settings;
use crate::tls;
use pbft_crypto::{Digest, PublicKey};
use quinn::crypto::{CryptoError, HmacKey};
use quinn::{AckFrequencyConfig, ConnectionIdGenerator, EndpointConfig, IdleTimeout, MtuDiscoveryConfig, TransportConfig, VarInt};
use socket2::{Socket, Type};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

/// Socket buffer size. With Linux's default of 208 KiB, bursts on loopback lose packets.
const SOCKET_BUFFER: usize = 4 << 20;
/// The kernel settings that cap socket buffers.
const BUFFER_SYSCTLS: &str = if cfg!(target_os = "linux") { "net.core.rmem_max and wmem_max" } else { "kern.ipc.maxsockbuf" };
/// A connection is lost after this many milliseconds without a packet from the peer.
const IDLE_TIMEOUT: VarInt = VarInt::from_u32(10_000);
/// The keep-alive interval of the side that accepts.
const KEEP_ALIVE: Duration = Duration::from_secs(3);
/// The same for the side that dials, which watches for silence. Also, after its NAT has changed its port, it receives nothing until
/// it sends a packet.
const DIALLER_KEEP_ALIVE: Duration = Duration::from_millis(500);
/// The time for which a socket stays open to tell the peer why a connection was closed. It is short, so that the port is soon free.
pub(crate) const CLOSE_WAIT: Duration = Duration::from_millis(50);
/// Upper bound for path MTU discovery. quinn passes ten packets to the kernel in one call, and all are lost if they exceed 64 KiB
/// together.
pub(crate) const MAX_PACKET_BYTES: u16 = 6_500;
/// The UDP payload of an Ethernet frame with IPv4.
const ETHERNET_PACKET_BYTES: u16 = 1_472;
/// Number of packets that may go unacknowledged. quinn's default of 1 spends a packet on acknowledgements that could travel with
/// the next message.
const ACK_THRESHOLD: VarInt = VarInt::from_u32(4);
/// Maximum number of concurrent TLS handshakes with validated addresses; further ones are refused.
pub(crate) const MAX_HANDSHAKES: usize = 1024;
/// Buffer limits for connection attempts not yet accepted, each and in total. quinn's defaults are 10 MiB and 100 MiB.
const INCOMING_BUFFER: u64 = 16 << 10;
const INCOMING_BUFFER_TOTAL: u64 = 4 << 20;

/// Binds `listen`. Without it, binds a port that the system chooses.
pub(crate) fn bind(listen: Option<SocketAddr>) -> io::Result<UdpSocket> {
    let socket = bind_with_buffers(listen.unwrap_or_else(|| (Ipv4Addr::UNSPECIFIED, 0).into()))?;
    let granted = socket.recv_buffer_size().unwrap_or(0);
    if granted < SOCKET_BUFFER {
        tracing::info!(event = "small_buffers", granted, wanted = SOCKET_BUFFER, "small UDP buffers: raise {BUFFER_SYSCTLS}");
    }
    Ok(socket.into())
}

/// Opens a further socket, which only dials.
pub(crate) fn dialling_endpoint(address: SocketAddr) -> io::Result<quinn::Endpoint> {
    let socket = bind_with_buffers(address)?;
    quinn::Endpoint::new(single_use_config()?, None, socket.into(), Arc::new(quinn::TokioRuntime))
}

fn bind_with_buffers(address: SocketAddr) -> io::Result<Socket> {
    let socket = bind_socket(address, Type::DGRAM)?;
    let _ = socket.set_recv_buffer_size(SOCKET_BUFFER);
    let _ = socket.set_send_buffer_size(SOCKET_BUFFER);
    Ok(socket)
}

/// The QUIC configuration for accepting connections.
pub(crate) fn server_config(
    settings: &Settings,
    directory: &Directory,
    only: Option<Class>,
) -> Result<quinn::ServerConfig, rustls::Error> {
    let mut server = quinn::ServerConfig::with_crypto(Arc::new(tls::server_config(settings, directory, only)?));
    server
        .transport_config(transport(settings, KEEP_ALIVE))
        .migration(true) // a NAT may change the port of the side that dials
        .max_incoming(MAX_HANDSHAKES)
        .incoming_buffer_size(INCOMING_BUFFER)
        .incoming_buffer_size_total(INCOMING_BUFFER_TOTAL);
    Ok(server)
}

/// The QUIC configuration for dialling the peer with the key `expected`.
pub(crate) fn client_config(
    settings: &Settings,
    directory: &Directory,
    expected: PublicKey,
) -> Result<quinn::ClientConfig, rustls::Error> {
    let mut client = quinn::ClientConfig::new(Arc::new(tls::client_config(settings, directory, expected)?));
    client.transport_config(transport(settings, DIALLER_KEEP_ALIVE));
    Ok(client)
}

/// Transport parameters. A connection uses the smaller window until the peer's class is known.
fn transport(settings: &Settings, keep_alive: Duration) -> Arc<TransportConfig> {
    let (replica, client) = (settings.replicas.window, settings.clients.window);
    let mut ack_frequency = AckFrequencyConfig::default();
    ack_frequency.ack_eliciting_threshold(ACK_THRESHOLD);
    let mut mtu_discovery = MtuDiscoveryConfig::default();
    mtu_discovery.upper_bound(max_packet_bytes(settings));
    let mut transport = TransportConfig::default();
    transport
        .congestion_controller_factory(Arc::new(ByDistanceFactory))
        .mtu_discovery_config(Some(mtu_discovery))
        .max_concurrent_uni_streams(VarInt::from_u32(3)) // one per lane
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .send_fairness(true) // otherwise quinn finishes the current stream first, whatever the priorities
        .datagram_receive_buffer_size(None)
        // A third each, so that no lane can use up the connection's window.
        .stream_receive_window(VarInt::from_u32(replica.max(client) / 3))
        .receive_window(VarInt::from_u32(replica.min(client)))
        .send_window(u64::from(replica.min(client)))
        .max_idle_timeout(Some(IdleTimeout::from(IDLE_TIMEOUT)))
        .keep_alive_interval(Some(keep_alive))
        .ack_frequency_config(Some(ack_frequency))
        .initial_rtt(Duration::from_millis(100)); // the default of 333 ms delays the first retransmission
    Arc::new(transport)
}

/// The size up to which an endpoint probes the path, and lets its peers probe it.
pub(crate) const fn max_packet_bytes(settings: &Settings) -> u16 {
    if settings.large_packets { MAX_PACKET_BYTES } else { ETHERNET_PACKET_BYTES }
}

/// The stateless reset key of a socket. `listener` is the port of a listening socket and the class that it is restricted to.
///
/// No two sockets may share a key, or one could be made to reset the other's connections (RFC 9000, section 21.11). A listener's
/// key is derived from the transport key, so that a restarted process can reset its old connections and peers reconnect at once.
pub(crate) fn reset_key(settings: &Settings, listener: Option<(u16, Option<Class>)>) -> Result<Digest, getrandom::Error> {
    let Some((port, only)) = listener else { return random_key() };
    // The two ports may have the same number on different interfaces.
    let for_clients = [u8::from(only == Some(Class::Client))];
    Ok(Digest::of("pbft-network stateless reset", &[settings.identity.seed().as_slice(), &port.to_le_bytes(), &for_clients]))
}

fn random_key() -> Result<Digest, getrandom::Error> {
    let mut random = [0; 32];
    getrandom::fill(&mut random)?;
    Ok(Digest::from_bytes(random))
}

/// The QUIC configuration of a socket.
pub(crate) fn endpoint_config(reset_key: Digest, max_packet_bytes: u16) -> Result<EndpointConfig, getrandom::Error> {
    let id_key = random_key()?;
    let mut config = EndpointConfig::new(Arc::new(KeyedHash(reset_key)));
    let _ = config.max_udp_payload_size(max_packet_bytes); // fails below 1,200 only
    config
        .min_reset_interval(Duration::from_millis(1)) // every peer needs a reset right after a restart
        .cid_generator(move || Box::new(AnyConnectionId { key: KeyedHash(id_key), count: 0 }));
    Ok(config)
}

/// The QUIC configuration of a socket that serves one connection, and so needs no lasting reset key.
pub(crate) fn single_use_config() -> io::Result<EndpointConfig> {
    let config = random_key().and_then(|key| endpoint_config(key, MAX_PACKET_BYTES));
    config.map_err(|error| io::Error::other(error.to_string()))
}

/// SHA-256 with a secret prefix. It is safe as a MAC here because only a truncated output is ever revealed.
struct KeyedHash(Digest);

impl KeyedHash {
    fn of(&self, data: &[u8]) -> Digest {
        Digest::of("pbft-network keyed hash", &[self.0.as_bytes(), data])
    }
}

impl fmt::Debug for KeyedHash {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("KeyedHash")
    }
}

impl HmacKey for KeyedHash {
    fn sign(&self, data: &[u8], signature: &mut [u8]) {
        for (out, byte) in signature.iter_mut().zip(self.of(data).as_bytes()) {
            *out = *byte;
        }
    }

    fn signature_len(&self) -> usize {
        32
    }

    fn verify(&self, data: &[u8], signature: &[u8]) -> Result<(), CryptoError> {
        if self.of(data).as_bytes() == signature { Ok(()) } else { Err(CryptoError) }
    }
}

/// Generates pseudorandom connection IDs. Unlike quinn's default generator it accepts any ID as valid, which is needed to reset
/// connections from before a restart.
#[derive(Debug)]
struct AnyConnectionId {
    key: KeyedHash,
    count: u64,
}

impl ConnectionIdGenerator for AnyConnectionId {
    fn generate_cid(&mut self) -> quinn::ConnectionId {
        self.count = self.count.wrapping_add(1);
        let hash = self.key.of(&self.count.to_le_bytes());
        quinn::ConnectionId::new(hash.as_bytes().first_chunk::<8>().unwrap_or(&[0; 8]))
    }

    fn cid_len(&self) -> usize {
        8
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

/// The peer's address. A dual-stack socket reports an IPv4 peer as a mapped IPv6 address, which this converts back.
pub(crate) fn peer_address(connection: &quinn::Connection) -> SocketAddr {
    let address = connection.remote_address();
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
