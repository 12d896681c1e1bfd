//! Buffers access events that are not in the Raft log: denied requests, token use, exposed tokens
//! and unauthenticated clients. Does no I/O; memory is bounded.

use super::RequestCredentials;
use labkeeper_machine::access::{AccessCommand, RefusedRequest};
use labkeeper_model::Timestamp;
use labkeeper_model::access::CredentialId;
use labkeeper_proto::v1;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

/// Rate limit for denial summaries. It applies per node, and separately to unauthenticated and
/// authenticated clients. It matches the rate that the audit log accepts.
const SUMMARIES_PER_MINUTE: usize = 6;
const MINUTE: Duration = Duration::from_secs(60);
/// Maximum queued summaries, enough for two minutes. Further denials are merged into the last one.
const SUMMARIES_MAX: usize = 12;
/// Replaces a name, address or call that differs between the denials of one summary.
const SEVERAL: &str = "several";
/// Maximum token ids in one log entry that records their use. That many ids take 2 kB.
const USED_TOKENS_PER_ENTRY_MAX: usize = 256;
/// Maximum unauthenticated clients that are tracked. This covers four programs on each of 64 hosts
/// and takes 50 kB. The least recently seen client is evicted.
const CLIENTS_MAX: usize = 256;
/// The length to which a `User-Agent` is truncated. It is enough to tell browsers apart.
const USER_AGENT_LEN_MAX: usize = 120;

#[derive(Default)]
pub(super) struct AccessEvents {
    unauthenticated_denials: DenialSummaries,
    authenticated_denials: DenialSummaries,
    used_tokens: BTreeSet<CredentialId>,
    exposed_tokens: BTreeMap<CredentialId, String>,
    unauthenticated_clients: BTreeMap<(Option<IpAddr>, String), v1::Stranger>,
}

#[derive(Default)]
struct DenialSummaries {
    queued: VecDeque<RefusedRequest>,
    /// When each summary of the last minute was taken from the queue.
    taken_at: Vec<Instant>,
}

impl AccessEvents {
    pub(super) fn record_denial(&mut self, denial: RefusedRequest) {
        if denial.auth_method.is_empty() {
            self.unauthenticated_denials.add(denial)
        } else {
            self.authenticated_denials.add(denial)
        }
    }

    pub(super) fn record_token_use(&mut self, id: CredentialId) {
        self.used_tokens.insert(id);
    }

    pub(super) fn record_exposed_token(&mut self, id: CredentialId, from: String) {
        self.exposed_tokens.insert(id, from);
    }

    pub(super) fn record_unauthenticated_client(
        &mut self,
        credentials: &RequestCredentials,
        call: &str,
        now: Timestamp,
    ) {
        // The text is ASCII, so it can be cut at any byte.
        let user_agent = credentials
            .user_agent
            .as_ref()
            .and_then(|user_agent| user_agent.to_str().ok())
            .unwrap_or_default();
        let user_agent = &user_agent[..user_agent.len().min(USER_AGENT_LEN_MAX)];

        let new_client = || v1::Stranger {
            address: credentials.audit_address(),
            program: user_agent.to_owned(),
            ..Default::default()
        };
        let client = self
            .unauthenticated_clients
            .entry((credentials.address, user_agent.to_owned()))
            .or_insert_with(new_client);
        call.clone_into(&mut client.call);
        client.last_unix_ms = now.as_millis();
        client.unproven = credentials.token.is_none();
        client.in_clear = !credentials.is_private;
        client.calls += 1;

        if self.unauthenticated_clients.len() > CLIENTS_MAX
            && let Some(oldest) = self
                .unauthenticated_clients
                .iter()
                .min_by_key(|(_, client)| client.last_unix_ms)
                .map(|(key, _)| key.clone())
        {
            self.unauthenticated_clients.remove(&oldest);
        }
    }

    pub(super) fn unauthenticated_clients(&self) -> Vec<v1::Stranger> {
        self.unauthenticated_clients.values().cloned().collect()
    }

    /// Checks whether all events have been taken for the log.
    pub(super) fn is_flushed(&self) -> bool {
        self.used_tokens.is_empty()
            && self.exposed_tokens.is_empty()
            && self.unauthenticated_denials.queued.is_empty()
            && self.authenticated_denials.queued.is_empty()
    }

    /// Removes and returns the events that are due to be written to the log.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<AccessCommand> {
        let used: Vec<_> = std::mem::take(&mut self.used_tokens).into_iter().collect();
        let used = used
            .chunks(USED_TOKENS_PER_ENTRY_MAX)
            .map(|ids| AccessCommand::ReportUsed { ids: ids.to_vec() });
        let exposed = std::mem::take(&mut self.exposed_tokens)
            .into_iter()
            .map(|(id, from)| AccessCommand::ReportExposed { id, from });
        let denials = self
            .authenticated_denials
            .take_due(now)
            .chain(self.unauthenticated_denials.take_due(now));

        used.chain(exposed)
            .chain(denials.map(AccessCommand::ReportRefused))
            .collect()
    }
}

impl DenialSummaries {
    fn add(&mut self, new: RefusedRequest) {
        let is_same = |summary: &RefusedRequest| {
            (
                &summary.actor,
                &summary.auth_method,
                &summary.from,
                &summary.call,
                summary.code,
            ) == (&new.actor, &new.auth_method, &new.from, &new.call, new.code)
        };
        // Without an equal summary, this is the last place of a full queue, or a place that does
        // not exist yet.
        let at = self
            .queued
            .iter()
            .position(is_same)
            .unwrap_or(SUMMARIES_MAX - 1);
        let Some(summary) = self.queued.get_mut(at) else {
            return self.queued.push_back(new);
        };

        summary.count += new.count;
        for (field, new) in [
            (&mut summary.actor, new.actor),
            (&mut summary.auth_method, new.auth_method),
            (&mut summary.from, new.from),
            (&mut summary.call, new.call),
        ] {
            if *field != new {
                SEVERAL.clone_into(field);
            }
        }
    }

    fn take_due(&mut self, now: Instant) -> impl Iterator<Item = RefusedRequest> {
        self.taken_at.retain(|taken| now - *taken < MINUTE);
        let count = self
            .queued
            .len()
            .min(SUMMARIES_PER_MINUTE - self.taken_at.len());

        self.taken_at.extend(std::iter::repeat_n(now, count));
        self.queued.drain(..count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::ErrorCode;

    fn denial(auth_method: &str, from: u64) -> RefusedRequest {
        let auth_method = auth_method.to_owned();
        let from = from.to_string();
        RefusedRequest {
            actor: String::new(),
            auth_method,
            from,
            call: "Login".into(),
            code: ErrorCode::LoginFailed,
            count: 1,
        }
    }

    #[test]
    fn denial_flood_is_summarized_without_hiding_authenticated_denials() {
        let mut events = AccessEvents::default();
        let start = Instant::now();
        let mut summaries = vec![];
        for second in 0..300 {
            (0..100)
                .filter(|_| second < 100)
                .for_each(|from| events.record_denial(denial("", second * 100 + from)));
            if second == 30 {
                events.record_denial(denial("password", 7));
            }
            for due in events.take_due(start + Duration::from_secs(second)) {
                let AccessCommand::ReportRefused(summary) = due else {
                    unreachable!("only denials were recorded")
                };
                summaries.push((second, summary));
            }
        }
        assert!(events.is_flushed());
        assert_eq!(
            summaries
                .iter()
                .map(|(_, summary)| summary.count)
                .sum::<u64>(),
            10_001
        );
        assert_eq!(
            summaries.iter().filter(|(second, _)| *second < 60).count(),
            6 + 1
        );
        assert!(summaries.contains(&(30, denial("password", 7))));
    }
}
