//! `KeyService`: initializes a site with authentication, issues join codes, enables TLS between
//! nodes and rotates the site's keys.

use crate::auth::caller;
use crate::auth::secret;
use crate::cluster::JoinStages;
use crate::commit::{authorize_via_log, with_request_id};
use crate::error::ApiError;
use crate::services::Services;
use crate::timeouts::COMMIT_TIMEOUT;
use crate::wire::{cluster_error, key_error, propose_error};
use futures::stream::{self, BoxStream, StreamExt as _};
use labkeeper_keys::{ConnectionInfo, JoinCode, Keyring, Transport};
use labkeeper_machine::access::{
    AccessOp, AuthenticatedCaller, Authentication, TOKEN_LIFETIME_DEFAULT, digest,
};
use labkeeper_machine::cluster::keys::INVITE_LIFETIME_MAX;
use labkeeper_machine::{Operation, RequestOrigin};
use labkeeper_model::access::{Grant, Permission};
use labkeeper_model::{ErrorCode, Name};
use labkeeper_proto::convert::uuid_text;
use labkeeper_proto::v1;
use labkeeper_raft::{Cluster, run_blocking};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::{Request, Status};

/// Interval for polling the progress of a key change. It is half the minimum duration of one step
/// of the change.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

type KeyProgressStream = BoxStream<'static, Result<v1::KeyProgress, Status>>;

pub async fn init_closed(
    services: &Services,
    request: Request<v1::InitClosedRequest>,
) -> Result<v1::InitClosedResponse, ApiError> {
    let setup_user =
        services.authenticate_setup(arrival(&request)?, &request.get_ref().setup_code)?;
    let admin = Name::new(&request.get_ref().admin)
        .map_err(|error| ApiError::new(ErrorCode::BadRequest, format!("admin: {error}")))?;

    let identity = services
        .cluster
        .initialize_with_keys(
            services.membership.me.clone(),
            &format!("local:{setup_user}"),
        )
        .await
        .map_err(cluster_error)?;

    let token = services
        .enable_auth_with_admin(
            admin,
            AuthenticatedCaller {
                authentication: Authentication::Local(setup_user),
                from: caller().audit_address(),
            },
        )
        .await?;

    let ca = pem(services.cluster.keyring());
    let grpc = services.membership.me.grpc.clone();
    Ok(v1::InitClosedResponse {
        node_id: identity.node_id.0,
        site_id: uuid_text(identity.site_id),
        ca,
        token,
        grpc,
    })
}

pub async fn invite(
    services: &Services,
    request: Request<v1::InviteRequest>,
) -> Result<v1::InviteResponse, ApiError> {
    if !arrival(&request)?.is_private() {
        return Err(ApiError::new(
            ErrorCode::TokenInClear,
            "join codes are not sent without TLS",
        ));
    }

    let lifetime = Some(Duration::from_millis(request.get_ref().lasts_ms))
        .filter(|lifetime| !lifetime.is_zero())
        .unwrap_or(INVITE_LIFETIME_MAX);
    let (code, expires) = services
        .cluster
        .invite(lifetime, &services.authorize_admin("Invite").await?)
        .await
        .map_err(cluster_error)?;

    Ok(v1::InviteResponse {
        code: code.to_string(),
        to: services.membership.me.grpc.clone(),
        ends_unix_ms: expires.as_millis(),
    })
}

pub async fn join_by_code(
    services: &Services,
    request: Request<v1::JoinByCodeRequest>,
) -> Result<JoinStages, ApiError> {
    services.authenticate_setup(arrival(&request)?, &request.get_ref().setup_code)?;
    let v1::JoinByCodeRequest {
        to,
        code,
        replaces,
        accept_loss,
        ..
    } = request.into_inner();

    Ok(services.membership.join_or_replace(
        services,
        v1::JoinClusterRequest {
            to,
            replaces,
            accept_loss,
        },
        Some(code.parse::<JoinCode>().map_err(key_error)?),
    ))
}

pub async fn secure(
    services: &Services,
    request: Request<v1::SecureRequest>,
) -> Result<KeyProgressStream, ApiError> {
    if !matches!(arrival(&request)?.transport, Transport::Local(_)) {
        return Err(ApiError::new(
            ErrorCode::AdminSocketOnly,
            "TLS between nodes cannot be switched over the network",
        ));
    }

    let actor = services.authorize_admin("Secure").await?;
    let started = if request.get_ref().undo {
        services.cluster.undo_secure(&actor).await
    } else {
        services.cluster.secure(&actor).await
    };
    started.map_err(cluster_error)?;
    Ok(services.progress())
}

pub async fn rekey(
    services: &Services,
    _: v1::RekeyRequest,
) -> Result<KeyProgressStream, ApiError> {
    services
        .cluster
        .rekey(&services.authorize_admin("Rekey").await?)
        .await
        .map_err(cluster_error)?;
    Ok(services.progress())
}

impl Services {
    /// Authenticates a caller that wants to initialize this node or join it to a site, by
    /// admin.sock or by the setup code. Returns the caller's name, such as `root@cryo-a`.
    fn authenticate_setup(
        &self,
        arrival: &ConnectionInfo,
        setup_code: &str,
    ) -> Result<String, ApiError> {
        let keyring = self.cluster.keyring();
        let node = &self.membership.me.name;
        let refuse = |message: String| Err(ApiError::new(ErrorCode::SetupCodeNeeded, message));

        match &arrival.transport {
            Transport::Local(user) => Ok(user.clone()),
            _ if self.cluster.identity().is_some() && !keyring.is_entering() => Err(ApiError::new(
                ErrorCode::AlreadyInitialised,
                format!("{node} belongs to a cluster already"),
            )),
            _ if !arrival.is_private() => {
                refuse("codes and tokens are not sent over a network without TLS".into())
            }
            _ if setup_code.is_empty()
                && !(keyring.allows_unauthenticated_setup() && arrival.is_from_this_host()) =>
            {
                refuse(format!(
                    "{node} is not set up yet and requires its setup code"
                ))
            }
            _ if setup_code.is_empty()
                || keyring.is_setup_code(&setup_code.parse().map_err(key_error)?) =>
            {
                Ok(format!("setup@{node}"))
            }
            _ => refuse(format!(
                "this is not the setup code that {node} wrote at startup"
            )),
        }
    }

    /// Creates the first admin of a new site and turns authentication on. Returns the admin's
    /// token. After a crash, the admin may already exist.
    async fn enable_auth_with_admin(
        &self,
        admin: Name,
        requester: AuthenticatedCaller,
    ) -> Result<String, ApiError> {
        let token = secret::token();
        let grants = vec![Grant::parse("admin").expect("a role name is a valid grant")];
        let (is_new, credential_count) = self.cluster.read(|machine| {
            (
                !machine.access().users.contains_key(&admin),
                machine.access().credentials.len(),
            )
        });

        let label = Name::new(&format!("founding-{}", credential_count + 1))
            .expect("the label is a valid name");
        let add_user = is_new.then(|| AccessOp::AddUser {
            name: admin.clone(),
            grants,
            password: None,
        });
        let make_token = AccessOp::CreateToken {
            digest: digest(&token),
            label,
            user: Some(admin),
            grants: vec![],
            lifetime: TOKEN_LIFETIME_DEFAULT,
        };

        for op in add_user
            .into_iter()
            .chain([make_token, AccessOp::EnableAuth])
        {
            let command = with_request_id(
                "",
                Operation::Access(op).into_command(RequestOrigin::new("", "")),
            )?
            .with_caller(requester.clone());
            self.cluster
                .propose(command, Instant::now() + COMMIT_TIMEOUT)
                .await
                .map_err(propose_error)?
                .reply?;
        }

        run_blocking(|| self.cluster.keyring().set_entering(false)).map_err(key_error)?;
        self.cluster.keyring().end_setup();
        Ok(token)
    }

    /// Authorizes an admin call through the log. Returns the caller's name.
    async fn authorize_admin(&self, call: &str) -> Result<String, ApiError> {
        authorize_via_log(&self.cluster, Permission::Admin, call, "site", "").await?;
        Ok(caller().name(""))
    }

    /// Streams each change of the site's key status, until no node is pending.
    fn progress(&self) -> KeyProgressStream {
        let changes = stream::unfold(
            (Cluster::clone(&self.cluster), None::<v1::KeyProgress>),
            |(cluster, last_sent)| async move {
                if last_sent.as_ref().is_some_and(|last_sent| {
                    last_sent
                        .keys
                        .as_ref()
                        .is_none_or(|keys| keys.waits_for.is_empty())
                }) {
                    return None;
                }

                loop {
                    let (keys, site_id) = cluster.read(|machine| {
                        (
                            crate::status::keys::status(machine, cluster.keyring()),
                            machine.site_id().map(uuid_text),
                        )
                    });
                    let current = v1::KeyProgress {
                        keys,
                        ca: pem(cluster.keyring()),
                        site_id: site_id.unwrap_or_default(),
                    };

                    if last_sent.as_ref() != Some(&current) {
                        return Some((Ok(current.clone()), (cluster, Some(current))));
                    }
                    sleep(POLL_INTERVAL).await;
                }
            },
        );

        changes
            .take_until(self.stop.clone().cancelled_owned())
            .boxed()
    }
}

/// Returns the details of the connection on which a request arrived.
pub fn arrival<T>(request: &Request<T>) -> Result<&ConnectionInfo, ApiError> {
    request.extensions().get().ok_or_else(|| {
        ApiError::new(
            ErrorCode::Internal,
            "the request has no connection information",
        )
    })
}

fn pem(keyring: &Keyring) -> String {
    keyring.ca().map(|ca| ca.pem()).unwrap_or_default()
}
