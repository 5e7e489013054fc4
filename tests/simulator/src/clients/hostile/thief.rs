//! A stolen key that proposes and approves joint writes, while its account suspends it and the operators readmit it (R28).
//!
//! It has no session, because a session expects its client to stay authorised.

use super::commands::draw_joint_command;
use crate::clients::Purpose;
use crate::genesis::{STOLEN_KEY, client_entry, client_key};
use crate::world::World;
use pbft_message::{Approval, Blobs, ClientMessage, ClusterOperation, Request, Timestamp};

impl World {
    /// Sends a request with the stolen key, over the connections of client `id`.
    pub(super) fn use_stolen_key(&mut self, id: u32) {
        let clock = self.client_clock();
        let command = draw_joint_command(&mut self.rng, &self.history.reference.store.model, clock);
        let request = Request {
            client: client_entry(STOLEN_KEY).signing_key,
            timestamp: Timestamp(clock + u64::from(id)),
            operations: Blobs::new(&[command.encode()]),
        };
        let request = self.authenticator.sign_request(request, &client_key(STOLEN_KEY));
        self.history.client_signed(&request);
        self.send_to_all(id, &ClientMessage::Request(request));
    }

    /// Lets a client suspend the stolen key. That is invalid if the client is of another account, or the policy changes first.
    pub(super) fn suspend_stolen_key(&mut self, id: u32) {
        let client = client_entry(STOLEN_KEY).signing_key;
        let revision = self.history.reference.store.model.access.revision;
        let digest = ClusterOperation::suspension_digest(self.chain().cluster_id(), revision, client);
        let operation = ClusterOperation::Suspend { client, signed: Approval::sign(&digest, &client_key(id)) };
        self.request(id, [(operation.encode().into(), Purpose::Workload)]);
    }
}
