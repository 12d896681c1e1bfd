//! Password authentication and login tickets.
//!
//! Passwords are hashed on blocking threads, a few at a time, and login attempts are rate limited.
//! A ticket lets the web UI carry its session over to another node's web UI.

use super::secret;
use super::throttle::{LoginThrottle, ThrottleKey, source_prefix};
use crate::auth::{Authenticator, Caller, ConcurrencyLimiter, LimiterSlot};
use crate::error::ApiError;
use argon2::{Argon2, PasswordHasher as _, PasswordVerifier as _};
use labkeeper_host::task::spawn_blocking;
use labkeeper_machine::access::{Digest, RefusedRequest, digest};
use labkeeper_model::{ErrorCode, Name};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Maximum concurrent hash computations. Together they use 38 MiB.
const HASHING_MAX: usize = 2;
/// Maximum logins in the queue: those being hashed, and 16 that wait. At 30 ms each, the last one
/// waits a quarter of a second.
const QUEUE_MAX: usize = HASHING_MAX + 16;
/// An address that is guessing passwords may join the queue only while it is shorter than this.
/// Other clients therefore find a slot and wait only a tenth of a second, however many addresses
/// are guessing.
const QUEUE_MAX_FOR_GUESSERS: usize = 6;
/// Maximum queue slots per address.
const QUEUE_MAX_PER_ADDRESS: usize = 4;
/// Minimum password length. There are no complexity rules.
const PASSWORD_CHARS_MIN: usize = 10;
/// Maximum password length. It fits into the 16 KiB of a login request even if JSON escapes each
/// byte as six.
const PASSWORD_BYTES_MAX: usize = 1_024;
/// How long a ticket is valid. This is long enough to click a link and load the other node's web UI
/// over a slow connection.
const TICKET_LIFETIME: Duration = Duration::from_secs(30);
/// Maximum tickets per token, one for each browser tab. The oldest is evicted.
const TICKETS_MAX: usize = 8;

pub(crate) struct Logins {
    throttle: Mutex<LoginThrottle>,
    queue: ConcurrencyLimiter<()>,
    queue_per_address: ConcurrencyLimiter<IpAddr>,
    hashing: Arc<Semaphore>,
    tickets: Mutex<BTreeMap<Digest, (String, Instant)>>,
}

impl Default for Logins {
    fn default() -> Self {
        let (throttle, queue, queue_per_address, tickets) = Default::default();
        Self {
            throttle,
            queue,
            queue_per_address,
            hashing: Arc::new(Semaphore::new(HASHING_MAX)),
            tickets,
        }
    }
}

impl Logins {
    /// Validates and hashes a new password. Returns a PHC string: argon2id with 19 MiB, two passes
    /// and one lane.
    ///
    /// # Errors
    /// Fails if the password is too short or too long.
    pub(crate) async fn hash(&self, password: String) -> Result<String, ApiError> {
        if password.chars().count() < PASSWORD_CHARS_MIN {
            return Err(ApiError::new(
                ErrorCode::WeakPassword,
                format!("the password has fewer than {PASSWORD_CHARS_MIN} characters"),
            ));
        }
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(ApiError::new(
                ErrorCode::TooLarge,
                format!("the password has more than {PASSWORD_BYTES_MAX} bytes"),
            ));
        }

        self.run_hash_job(move || hash(&password)).await?
    }

    async fn run_hash_job<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = self
            .hashing
            .clone()
            .acquire_owned()
            .await
            .map_err(internal_error)?;

        // Move the permit into the job, because the job keeps running if the client disconnects.
        let work = move || {
            let _permit = permit;
            work()
        };
        spawn_blocking(work).await.map_err(internal_error)
    }

    fn join_queue(
        &self,
        key: &ThrottleKey,
    ) -> Result<(LimiterSlot<IpAddr>, LimiterSlot<()>), ApiError> {
        let throttle = self.throttle.lock();
        check_throttle(&throttle, key)?;

        let limit = if throttle.is_guessing(key.0, Instant::now()) {
            QUEUE_MAX_FOR_GUESSERS
        } else {
            QUEUE_MAX
        };

        let slots = self
            .queue_per_address
            .try_acquire(key.0, QUEUE_MAX_PER_ADDRESS)
            .zip(self.queue.try_acquire((), limit));
        slots.ok_or_else(|| {
            ApiError::new(
                ErrorCode::LoginDelayed,
                "too many concurrent logins; try again in 1 s",
            )
        })
    }

    pub(crate) fn issue_ticket(&self, token: &str, now: Instant) -> String {
        let mut tickets = self.tickets.lock();
        tickets.retain(|_, (_, until)| *until > now);

        let issued: Vec<_> = tickets
            .iter()
            .filter(|(_, (ticket_token, _))| ticket_token == token)
            .map(|(key, (_, until))| (*until, *key))
            .collect();
        if issued.len() >= TICKETS_MAX
            && let Some((_, oldest)) = issued.iter().min()
        {
            tickets.remove(oldest);
        }

        let ticket = secret::ticket();
        tickets.insert(digest(&ticket), (token.to_owned(), now + TICKET_LIFETIME));
        ticket
    }

    /// Exchanges a ticket for its token. A ticket works only once.
    ///
    /// # Errors
    /// Fails if the ticket was already used, has expired, or was issued by another node.
    pub(crate) fn redeem(&self, ticket: &str, now: Instant) -> Result<String, ApiError> {
        let token = self
            .tickets
            .lock()
            .remove(&digest(ticket))
            .filter(|(_, until)| *until > now)
            .map(|(token, _)| token);
        token.ok_or_else(|| {
            ApiError::new(
                ErrorCode::LoginFailed,
                "the link was already used, is older than 30 s, or is for another node",
            )
        })
    }
}

/// Authenticates a user by password. Returns the user's name and revision. Records a failure for
/// the audit log.
///
/// # Errors
/// Fails if the caller is rate limited, or if the name or the password is wrong. The error does not
/// say which of the two is wrong.
pub(crate) async fn authenticate_password(
    auth: &Authenticator,
    caller: &Caller,
    name: &str,
    password: String,
) -> Result<(Name, u64), ApiError> {
    let name = Name::new(name.trim()).ok();
    let result = try_login(auth, caller, name.as_ref(), password).await;

    if let Err(error) = &result {
        // Do not record an unknown name: it may be a password that was typed into the wrong field.
        let known = name.as_ref().filter(|name| {
            auth.cluster()
                .read(|machine| machine.access().users.contains_key(*name))
        });
        auth.record_denial(RefusedRequest {
            actor: known.map(Name::to_string).unwrap_or_default(),
            ..caller.denial("Login", error.code)
        });
    }
    result
}

async fn try_login(
    auth: &Authenticator,
    caller: &Caller,
    name: Option<&Name>,
    password: String,
) -> Result<(Name, u64), ApiError> {
    let logins = &auth.logins;
    // Callers on admin.sock have no address and are never throttled.
    let key = caller.address.map(|address| {
        (
            source_prefix(address),
            name.map(Name::to_string).unwrap_or_default(),
        )
    });
    let _slots = key.as_ref().map(|key| logins.join_queue(key)).transpose()?;

    auth.catch_up().await?;
    let user = auth.cluster().read(|machine| {
        machine
            .access()
            .users
            .get(name?)
            .filter(|user| !user.disabled)
            .cloned()
    });

    // Check again, because parallel attempts may have been counted while this one waited.
    if let Some(key) = &key {
        let mut throttle = logins.throttle.lock();
        check_throttle(&throttle, key)?;
        throttle.record_attempt(key.clone(), user.is_some(), Instant::now());
    }

    let stored_hash = user.as_ref().and_then(|user| user.password.clone());
    let is_valid = logins
        .run_hash_job(move || verify(&password, stored_hash.as_deref()))
        .await?;
    let (true, Some(name), Some(user)) = (is_valid, name, user) else {
        return Err(ApiError::new(
            ErrorCode::LoginFailed,
            "the name or the password is wrong",
        ));
    };

    if let Some(key) = &key {
        logins.throttle.lock().reset(key);
    }
    Ok((name.clone(), user.revision))
}

fn check_throttle(throttle: &LoginThrottle, key: &ThrottleKey) -> Result<(), ApiError> {
    let Some(delay) = throttle.remaining_delay(key, Instant::now()) else {
        return Ok(());
    };

    let seconds = delay.as_millis().div_ceil(1_000);
    Err(ApiError::new(
        ErrorCode::LoginDelayed,
        format!(
            "too many wrong passwords for this name from this address; try again in {seconds} s"
        ),
    ))
}

fn hash(password: &str) -> Result<String, ApiError> {
    Ok(Argon2::default()
        .hash_password_with_salt(password.as_bytes(), &secret::random()[..16])
        .map_err(internal_error)?
        .to_string())
}

/// Verifies a password. Takes equally long if there is no stored hash, so that the timing does not
/// reveal which users exist.
fn verify(password: &str, stored_hash: Option<&str>) -> bool {
    let Some(stored_hash) = stored_hash else {
        drop(std::hint::black_box(hash(password)));
        return false;
    };
    Argon2::default()
        .verify_password(password.as_bytes(), stored_hash)
        .is_ok()
}

fn internal_error(error: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::Internal, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn password_needs_ten_characters_and_is_stored_as_salted_argon2() {
        let logins = Logins::default();
        assert_eq!(
            logins
                .hash("ääääääää9".into())
                .await
                .expect_err("nine characters")
                .code,
            ErrorCode::WeakPassword
        );
        let stored_hash = logins.hash("ten chars ".into()).await.expect("a hash");
        assert!(
            stored_hash.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"),
            "{stored_hash}"
        );
        assert_ne!(
            logins.hash("ten chars ".into()).await.expect("a hash"),
            stored_hash
        );
        assert!(
            verify("ten chars ", Some(&stored_hash))
                && !verify("ten chars", Some(&stored_hash))
                && !verify("", None)
        );
    }

    #[test]
    fn guessing_addresses_cannot_fill_the_login_queue() {
        let logins = Logins::default();
        let key = |host: u8, name: u8| (IpAddr::from([10, 0, 0, host]), name.to_string());
        for host in 1..100 {
            (0..5).for_each(|name| {
                logins
                    .throttle
                    .lock()
                    .record_attempt(key(host, name), false, Instant::now())
            });
        }
        let guessers: Vec<_> = (1..100)
            .filter_map(|host| logins.join_queue(&key(host, 9)).ok())
            .collect();
        let other_client: Vec<_> = (1..100)
            .filter_map(|name| logins.join_queue(&key(200, name)).ok())
            .collect();
        assert_eq!((guessers.len(), other_client.len()), (6, 4));
    }

    #[test]
    fn ticket_works_once_and_expires_after_30_seconds() {
        let logins = Logins::default();
        let now = Instant::now();
        let [first_ticket, second_ticket] = [(); 2].map(|()| logins.issue_ticket("lk_s_1", now));
        assert_eq!(
            logins
                .redeem(&first_ticket, now + Duration::from_secs(29))
                .as_deref(),
            Ok("lk_s_1")
        );
        assert!(
            logins.redeem(&first_ticket, now).is_err()
                && logins
                    .redeem(&second_ticket, now + Duration::from_secs(30))
                    .is_err()
        );
        (0..100).for_each(|_| drop(logins.issue_ticket("lk_s_1", now)));
        assert_eq!(logins.tickets.lock().len(), TICKETS_MAX);
    }
}
