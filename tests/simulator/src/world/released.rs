//! Lets the plan's old replicas leave a view as release 6b563197 does: on f + 1 suspicions, and alone after a missing NEW-VIEW (R10).
//!
//! They run today's core, which is told at that moment that all its peers suspect the primary.

use crate::world::World;
use crate::world::event::Event;
use crate::world::frame::Frame;
use crate::world::seat::Seat;
use pbft_message::{Awaited, Message, View};
use std::time::Duration;

impl World {
    /// Runs whenever a process sends SUSPECT for `view`.
    pub(super) fn leave_as_released(&mut self, process: u32, seat: &Seat, view: View) {
        let node = &self.processes[process as usize];
        let Some(replica) = node.replica().filter(|replica| node.is_limited && replica.view() <= view) else { return };
        let members = seat.authenticator.genesis();
        let suspecting = replica.peers().filter(|peer| peer.suspects).count() + 1;
        let lacks_new_view = replica.progress().awaited == Some(Awaited::NewView);
        if suspecting < members.weak_quorum() && !lacks_new_view {
            return;
        }
        for peer in seat.peers() {
            let Some(&from) = self.processes_of(seat.authenticator.chain(), peer).first() else { continue };
            let frame = Frame::new(self.processes[from as usize].key, seat.epoch(), &Message::Suspect { view });
            self.schedule(Duration::ZERO, Event::Frame { from, to: process, frame });
        }
    }
}
