//! Passwords, hashed few at a time and on threads of their own; and tickets, by which a page takes its session to another node's page.

use super::delays::{Delays, Pair, source};
use super::secret;
use crate::door::{Caller, Counted, Counts, Door};
use crate::error::ApiError;
use argon2::{Argon2, PasswordHasher as _, PasswordVerifier as _};
use labkeeper_machine::access::{Digest, Refused, digest};
use labkeeper_model::{ErrorCode, Name};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Hashes at a time: 38 MiB.
const HASHING_MAX: usize = 2;
/// Those, and 16 that wait: at 30 ms each the last has its turn after a quarter of a second.
const LINE_MAX: usize = HASHING_MAX + 16;
/// How far the line is open to addresses that guess: however many they are, others find a place, behind a tenth of a second.
const LINE_OF_GUESSERS_MAX: usize = 6;
/// Places of one address.
const LINE_OF_ONE_MAX: usize = 4;
/// The one rule for passwords.
const PASSWORD_CHARS_MIN: usize = 10;
/// Longest password: it fits the 16 KiB of a login even where JSON takes six bytes for each.
const PASSWORD_BYTES_MAX: usize = 1_024;
/// From a click on a link until the other node's page has loaded, on a thin link.
const TICKET_LASTS: Duration = Duration::from_secs(30);
/// Tickets of one token, for as many tabs; the oldest makes room.
const TICKETS_MAX: usize = 8;

pub(crate) struct Logins {
    delays: Mutex<Delays>,
    line: Counts<()>,
    line_of: Counts<IpAddr>,
    hashing: Arc<Semaphore>,
    tickets: Mutex<BTreeMap<Digest, (String, Instant)>>,
}

impl Default for Logins {
    fn default() -> Self {
        let (delays, line, line_of, tickets) = Default::default();
        Self { delays, line, line_of, hashing: Arc::new(Semaphore::new(HASHING_MAX)), tickets }
    }
}

impl Logins {
    /// What is kept of a new password: argon2id with 19 MiB, two passes and one lane, as a PHC string.
    ///
    /// # Errors
    /// It is too short or too long.
    pub(super) async fn hash(&self, password: String) -> Result<String, ApiError> {
        if password.chars().count() < PASSWORD_CHARS_MIN {
            return Err(ApiError::new(ErrorCode::WeakPassword, format!("the password has fewer than {PASSWORD_CHARS_MIN} characters")));
        }
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(ApiError::new(ErrorCode::TooLarge, format!("the password has more than {PASSWORD_BYTES_MAX} bytes")));
        }
        self.in_turn(move || hash(&password)).await?
    }

    async fn in_turn<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, ApiError> {
        let turn = self.hashing.clone().acquire_owned().await.map_err(internal)?;
        // The turn goes with the work, which goes on when its client has left.
        let work = move || {
            let _turn = turn;
            work()
        };
        tokio::task::spawn_blocking(work).await.map_err(internal)
    }

    fn join_line(&self, pair: &Pair) -> Result<(Counted<IpAddr>, Counted<()>), ApiError> {
        let delays = self.delays.lock();
        has_waited(&delays, pair)?;
        let open_to = if delays.is_guessing(pair.0, Instant::now()) { LINE_OF_GUESSERS_MAX } else { LINE_MAX };
        let place = self.line_of.add(pair.0, LINE_OF_ONE_MAX).zip(self.line.add((), open_to));
        place.ok_or_else(|| ApiError::new(ErrorCode::LoginDelayed, "too many logins at once; try again in 1 s"))
    }

    pub(super) fn issue_ticket(&self, token: &str, now: Instant) -> String {
        let mut tickets = self.tickets.lock();
        tickets.retain(|_, (_, until)| *until > now);
        let own: Vec<_> = tickets.iter().filter(|(_, (of, _))| of == token).map(|(key, (_, until))| (*until, *key)).collect();
        if let Some((_, oldest)) = own.iter().min().filter(|_| own.len() >= TICKETS_MAX) {
            tickets.remove(oldest);
        }
        let ticket = secret::ticket();
        tickets.insert(digest(&ticket), (token.to_owned(), now + TICKET_LASTS));
        ticket
    }

    /// The token of a ticket, once.
    ///
    /// # Errors
    /// It is used, late, or another node's.
    pub(super) fn redeem(&self, ticket: &str, now: Instant) -> Result<String, ApiError> {
        let token = self.tickets.lock().remove(&digest(ticket)).filter(|(_, until)| *until > now).map(|(token, _)| token);
        token.ok_or_else(|| ApiError::new(ErrorCode::LoginFailed, "the link is used, older than 30 s, or for another node"))
    }
}

/// The person whose password this is, and its revision. A failure is noted for the audit.
///
/// # Errors
/// Name or password is wrong, which is not told apart; or the caller must wait.
pub(super) async fn check(door: &Door, caller: &Caller, name: &str, password: String) -> Result<(Name, u64), ApiError> {
    let name = Name::new(name.trim()).ok();
    attempt(door, caller, name.as_ref(), password).await.inspect_err(|error| {
        // What is nobody's name may be somebody's password, typed into the wrong field.
        let known = name.as_ref().filter(|name| door.cluster().read(|machine| machine.access().people.contains_key(*name)));
        door.refused(Refused { actor: known.map(Name::to_string).unwrap_or_default(), ..caller.refusal("Login", error.code) });
    })
}

async fn attempt(door: &Door, caller: &Caller, name: Option<&Name>, password: String) -> Result<(Name, u64), ApiError> {
    let logins = &door.logins;
    // None at admin.sock, which is never slowed.
    let pair = caller.address.map(|address| (source(address), name.map(Name::to_string).unwrap_or_default()));
    let _place = pair.as_ref().map(|pair| logins.join_line(pair)).transpose()?;
    door.catch_up().await?;
    let person = door.cluster().read(|machine| machine.access().people.get(name?).filter(|person| !person.disabled).cloned());
    if let Some(pair) = &pair {
        let mut delays = logins.delays.lock();
        has_waited(&delays, pair)?;
        delays.guess(pair.clone(), person.is_some(), Instant::now());
    }
    let kept = person.as_ref().and_then(|person| person.password.clone());
    let is_right = logins.in_turn(move || verify(&password, kept.as_deref())).await?;
    let wrong = || ApiError::new(ErrorCode::LoginFailed, "the name or the password is wrong");
    let (name, person) = name.zip(person).filter(|_| is_right).ok_or_else(wrong)?;
    if let Some(pair) = &pair {
        logins.delays.lock().forgive(pair);
    }
    Ok((name.clone(), person.revision))
}

fn has_waited(delays: &Delays, pair: &Pair) -> Result<(), ApiError> {
    let Some(left) = delays.left(pair, Instant::now()) else { return Ok(()) };
    let seconds = left.as_millis().div_ceil(1_000);
    Err(ApiError::new(
        ErrorCode::LoginDelayed,
        format!("too many wrong passwords for this name from this address; try again in {seconds} s"),
    ))
}

fn hash(password: &str) -> Result<String, ApiError> {
    Ok(Argon2::default().hash_password_with_salt(password.as_bytes(), &secret::random()[..16]).map_err(internal)?.to_string())
}

/// Takes as long where there is nothing to compare with, so that the time does not tell who has a name here.
fn verify(password: &str, kept: Option<&str>) -> bool {
    let Some(kept) = kept else {
        drop(std::hint::black_box(hash(password)));
        return false;
    };
    Argon2::default().verify_password(password.as_bytes(), kept).is_ok()
}

fn internal(error: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::Internal, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_password_has_ten_characters_and_is_kept_as_a_salted_slow_hash() {
        let logins = Logins::default();
        assert_eq!(logins.hash("ääääääää9".into()).await.expect_err("nine characters").code, ErrorCode::WeakPassword);
        let kept = logins.hash("ten chars ".into()).await.expect("a hash");
        assert!(kept.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{kept}");
        assert_ne!(logins.hash("ten chars ".into()).await.expect("a hash"), kept);
        assert!(verify("ten chars ", Some(&kept)) && !verify("ten chars", Some(&kept)) && !verify("", None));
    }

    #[test]
    fn however_many_addresses_guess_another_finds_a_place_in_the_line() {
        let logins = Logins::default();
        let pair = |host: u8, name: u8| (IpAddr::from([10, 0, 0, host]), name.to_string());
        for host in 1..100 {
            (0..5).for_each(|name| logins.delays.lock().guess(pair(host, name), false, Instant::now()));
        }
        let guessers: Vec<_> = (1..100).filter_map(|host| logins.join_line(&pair(host, 9)).ok()).collect();
        let another: Vec<_> = (1..100).filter_map(|name| logins.join_line(&pair(200, name)).ok()).collect();
        assert_eq!((guessers.len(), another.len()), (6, 4));
    }

    #[test]
    fn a_ticket_counts_once_and_for_half_a_minute() {
        let (logins, now) = (Logins::default(), Instant::now());
        let [soon, late] = [(); 2].map(|()| logins.issue_ticket("lk_s_1", now));
        assert_eq!(logins.redeem(&soon, now + Duration::from_secs(29)).as_deref(), Ok("lk_s_1"));
        assert!(logins.redeem(&soon, now).is_err() && logins.redeem(&late, now + Duration::from_secs(30)).is_err());
        (0..100).for_each(|_| drop(logins.issue_ticket("lk_s_1", now)));
        assert_eq!(logins.tickets.lock().len(), TICKETS_MAX);
    }
}
