//! The `checkpoint-liar` strategy: signs false state digests.
//!
//! At each checkpoint it signs one for that checkpoint, the next one, one beyond the high watermark and the highest possible one.
//! All replicas with this strategy sign the same digests. At every second checkpoint it also sends the true digest.

use crate::support::{Context, rewriting};
use pbft_crypto::Digest;
use pbft_message::{Checkpoint, Message, SequenceNumber};
use pbft_protocol::Outbound;

pub fn outbound(context: &Context) -> Outbound {
    let signer = context.signer.clone();
    let parameters = &context.authenticator.genesis().parameters;
    let (interval, window) = (parameters.checkpoint_interval, parameters.log_window);
    let boundary = move |sequence: SequenceNumber| sequence.minus(sequence.0.checked_rem(interval).unwrap_or(0));
    rewriting(move |_, _, message| match message {
        Message::Checkpoint(checkpoint) => {
            let at = checkpoint.sequence;
            let sequences = [at, at.plus(interval), boundary(at.plus(window).plus(interval)), boundary(SequenceNumber(u64::MAX))];
            let lie = |sequence| {
                let digest = false_state(sequence);
                Message::Checkpoint(signer.sign(Checkpoint { sequence, digest, replica: signer.replica() }).into_inner())
            };
            let equivocates = at.0.is_multiple_of(interval.saturating_mul(2));
            let truth = equivocates.then_some(Message::Checkpoint(checkpoint));
            sequences.into_iter().map(lie).chain(truth).collect()
        }
        other => vec![other],
    })
}

fn false_state(sequence: SequenceNumber) -> Digest {
    Digest::of("a state that nobody has", &[&sequence.0.to_le_bytes()])
}
