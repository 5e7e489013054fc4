//! Sends a CONNECT request without risking the account at the proxy.
//!
//! A hold begins only with the first refusal, and by then every link could have sent the wrong password. Requests therefore take
//! turns until the proxy has accepted their credentials once. All that are waiting then go together, so a slow proxy costs one
//! further answer, however many links there are.

use super::holds::Holds;
use super::proxy::{Proxy, ProxyError};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// An unanswered request passes its turn on after this time, because the proxy may be waiting for a target that is down.
const TURN: Duration = Duration::from_secs(3);

/// The queue for each configured proxy. It has one permit, and is closed once the credentials have been accepted.
static QUEUES: Mutex<BTreeMap<Proxy, Arc<Semaphore>>> = Mutex::new(BTreeMap::new());

/// Asks a proxy to connect to `target`, unless it has refused that recently.
pub(crate) async fn ask(proxy: &Proxy, stream: &mut (impl AsyncRead + AsyncWrite + Unpin), target: &str) -> Result<(), ProxyError> {
    ask_in_turn(proxy, stream, target, TURN).await
}

async fn ask_in_turn(
    proxy: &Proxy,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    target: &str,
    turn: Duration,
) -> Result<(), ProxyError> {
    let queue = queue_of(proxy);
    let permit = if proxy.has_credentials() { queue.acquire().await.ok() } else { None };
    let mut answer = pin!(send(proxy, stream, target));
    let outcome = match timeout(turn, &mut answer).await {
        Ok(outcome) => outcome,
        Err(_) => {
            drop(permit);
            answer.await
        }
    };
    // No other status proves the credentials: a proxy that cannot check them may also answer with 503.
    if outcome.is_ok() {
        queue.close();
    }
    outcome
}

fn queue_of(proxy: &Proxy) -> Arc<Semaphore> {
    let mut queues = QUEUES.lock().unwrap_or_else(PoisonError::into_inner);
    queues.entry(proxy.clone()).or_insert_with(|| Arc::new(Semaphore::new(1))).clone()
}

/// Sends the request unless a hold applies, and records the answer.
async fn send(proxy: &Proxy, stream: &mut (impl AsyncRead + AsyncWrite + Unpin), target: &str) -> Result<(), ProxyError> {
    Holds::of_process().claim(proxy, target, Instant::now()).map_err(ProxyError::Refused)?;
    let outcome = proxy.connect(stream, target).await;
    let status = match &outcome {
        Ok(()) => 200,
        Err(ProxyError::Refused(status)) => *status,
        Err(_) => return outcome,
    };
    Holds::of_process().record(proxy, target, status, Instant::now());
    outcome
}

/// Each test has a proxy name of its own, because the queues and holds belong to the process.
#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::task::JoinHandle;
    use tokio::time::sleep;

    const LONG: Duration = Duration::from_secs(60);

    /// A request in progress, and the proxy's end of its stream.
    struct Link {
        task: JoinHandle<Result<(), ProxyError>>,
        far: DuplexStream,
    }

    impl Link {
        fn start(url: &str, turn: Duration) -> Self {
            let proxy: Proxy = url.parse().unwrap();
            let (mut near, far) = duplex(1024);
            let task = tokio::spawn(async move { ask_in_turn(&proxy, &mut near, "a:1", turn).await });
            Self { task, far }
        }

        async fn answer(&mut self, status: u16) {
            self.far.write_all(format!("HTTP/1.1 {status} X\r\n\r\n").as_bytes()).await.unwrap();
        }

        async fn has_sent_within(&mut self, time: Duration) -> bool {
            let mut request = [0; 1024];
            matches!(timeout(time, self.far.read(&mut request)).await, Ok(Ok(1..)))
        }
    }

    fn start(count: usize, url: &str, turn: Duration) -> Vec<Link> {
        (0..count).map(|_| Link::start(url, turn)).collect()
    }

    /// The links that have sent their request since the last call.
    async fn senders(links: &mut [Link]) -> Vec<usize> {
        // The runtime has one thread, so the tasks run until they block before this ends.
        sleep(Duration::from_millis(10)).await;
        let mut senders = Vec::new();
        for (index, link) in links.iter_mut().enumerate() {
            if link.has_sent_within(Duration::ZERO).await {
                senders.push(index);
            }
        }
        senders
    }

    #[tokio::test]
    async fn a_wrong_password_is_sent_once_for_all_links() {
        let mut links = start(15, "http://u:p@wrong:1", LONG);
        assert_eq!(senders(&mut links).await, [0]);
        links[0].answer(407).await;
        assert!(senders(&mut links).await.is_empty());
        for link in links {
            assert!(matches!(link.task.await.unwrap(), Err(ProxyError::Refused(407))));
        }
    }

    #[tokio::test]
    async fn links_take_turns_until_one_is_accepted_and_then_go_together() {
        let mut links = start(5, "http://u:p@right:1", LONG);
        assert_eq!(senders(&mut links).await, [0]);
        links[0].answer(503).await;
        assert_eq!(senders(&mut links).await, [1]);
        links[1].task.abort();
        assert_eq!(senders(&mut links).await, [2]);
        links[2].answer(200).await;
        assert_eq!(senders(&mut links).await, [3, 4]);
        assert_eq!(senders(&mut start(2, "http://u:p@right:1", LONG)).await, [0, 1]);
    }

    #[tokio::test]
    async fn an_unanswered_request_passes_its_turn_on_and_its_late_answer_is_used() {
        let mut hung = Link::start("http://u:p@hung:1", Duration::ZERO);
        let mut next = Link::start("http://u:p@hung:1", LONG);
        assert!(hung.has_sent_within(LONG).await);
        assert!(next.has_sent_within(LONG).await);
        hung.answer(200).await;
        hung.task.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn requests_without_credentials_do_not_take_turns() {
        assert_eq!(senders(&mut start(3, "http://open:1", LONG)).await, [0, 1, 2]);
    }
}
