//! The leader's background work: it expires sessions and proposes time-based changes.

use super::Node;
use crate::env::Env;
use crate::node::outbox::ProposalKind;
use labkeeper_machine::LogCommand;

impl Node {
    /// Proposes the leader's time-based commands: session expiry, placement and command expiry.
    pub(crate) fn poll_timers(&mut self, env: &mut Env) {
        let now = self.boot(env);
        for expire in self.process.timers.handle_timeout(now) {
            env.log(|| {
                format!(
                    "n{} proposes to end session {} of {}",
                    self.index, expire.session, expire.node
                )
            });
            self.propose(env, ProposalKind::Other, LogCommand::from(expire));
        }
        // This runs whenever the assignments are checked, so at least once a second. A change of
        // assignments may also make a placement review due.
        if self.process.is_leader && self.process.hints.assignments {
            let wall = self.wall(env);
            if self
                .replica
                .next_placement_review()
                .is_some_and(|due| due <= wall)
            {
                self.propose(env, ProposalKind::Other, LogCommand::PlaceSegments);
            }
            if self.replica.next_deadline().is_some_and(|due| due <= wall) {
                self.propose(env, ProposalKind::Other, LogCommand::ExpireCommands);
            }
        }
    }
}
