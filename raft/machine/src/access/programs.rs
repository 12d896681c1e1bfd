//! The access of the Python processes that the nodes start, from feature level 6.
//!
//! A device's owner gives its process a credential, which does not expire. It ends when another
//! one is given for that device. What it allows is looked up at each request:
//!
//! ```text
//!   a driver with a link                        view
//!   a program with `operates`                   view, operate itself and those scopes
//!   a program without it                        view, operate itself, its implicit grants, and those of its node's `token_file`
//!     implicit: deployed before level 6         the grants of the `token_file` at the raise
//!               deployed later                  operate its own segment
//! ```
//!
//! A deployment limits all of these except the `token_file` to the grants of the deployer.

use super::users::describe_grants;
use super::{AccessState, Authentication, Digest, Identity};
use crate::audit::{AuditEvent, AuditLog, SYSTEM_ACTOR};
use crate::cluster::nodes::Nodes;
use crate::context::Context;
use crate::reply::{Effect, Rejection};
use crate::run_records::RunRecords;
use crate::runs::is_program;
use crate::{FeatureLevel, Machine};
use labkeeper_model::access::{Grant, Role};
use labkeeper_model::site::{DeviceSpec, PythonOptions, SiteSpec};
use labkeeper_model::{ErrorCode, Message, Name, NodeId, Scope, SessionId, Timestamp, msg};
use std::collections::{BTreeMap, BTreeSet};

/// The credentials and grants of the Python processes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProgramAccess {
    pub credentials: BTreeMap<Name, ProgramCredential>,
    /// The implicit grants that differ from the default.
    pub grants: BTreeMap<Name, ImplicitGrants>,
    /// The hash of the token in each node's `token_file`.
    pub token_files: BTreeMap<NodeId, Digest>,
    /// The nodes whose `token_file` the programs have yet to inherit.
    pub awaited_token_files: BTreeSet<NodeId>,
}

/// The credential of a device's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProgramCredential {
    pub digest: Digest,
    /// The node that has started the process.
    pub node: NodeId,
}

/// What a program without `operates` may do in place of operating its segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImplicitGrants {
    pub grants: Vec<Grant>,
    /// Whether the program is older than level 6. Its grants then stay at a new deployment.
    pub is_inherited: bool,
}

impl ProgramAccess {
    /// Returns whether the state lacks what a node's `token_file` holds.
    pub fn needs_report(&self, node: NodeId, token: Option<&Digest>) -> bool {
        self.awaited_token_files.contains(&node) || self.token_files.get(&node) != token
    }

    pub(crate) fn forget_node(&mut self, node: NodeId) {
        self.credentials
            .retain(|_, credential| credential.node != node);
        self.token_files.remove(&node);
        self.awaited_token_files.remove(&node);
    }
}

impl AccessState {
    /// See [`Machine::program_grants`].
    pub(crate) fn program_grants(
        &self,
        site: &SiteSpec,
        device: &Name,
        node: Option<NodeId>,
        now: Timestamp,
    ) -> Vec<Grant> {
        let mut grants = vec![Role::Viewer.into()];
        let Some(spec) = site.devices.get(device) else {
            return grants;
        };
        if !is_program(site, device) {
            return grants;
        }

        if let Some(declared) = declared_grants(device, spec) {
            grants.extend(declared);
            return grants;
        }

        // With this grant alone, a program can still report a failure and set safe values.
        grants.push(itself(device));
        add_missing(&mut grants, self.implicit_grants(device, spec));
        if let Some(node) = node {
            add_missing(&mut grants, self.token_file_grants(site, node, now));
        }
        grants
    }

    fn implicit_grants(&self, device: &Name, spec: &DeviceSpec) -> Vec<Grant> {
        match self.programs.grants.get(device) {
            Some(implicit) => implicit.grants.clone(),
            None => vec![own_segment(spec)],
        }
    }

    pub(super) fn authenticate_program(&self, digest: &Digest) -> Option<Authentication> {
        let mut credentials = self.programs.credentials.iter();
        let (device, _) = credentials.find(|(_, credential)| credential.digest == *digest)?;
        Some(Authentication::Program(device.clone()))
    }

    pub(super) fn identify_program<'a>(
        &'a self,
        site: &'a SiteSpec,
        run_records: &RunRecords,
        device: &Name,
        now: Timestamp,
    ) -> Result<Identity<'a>, Rejection> {
        let spec = python_device(site, device)?;
        let credential = self.programs.credentials.get(device);
        let node = credential.map(|credential| credential.node);

        let program = ProgramIdentity {
            device: device.clone(),
            grants: self.program_grants(site, device, node, now),
            run: run_records.run_and_its_user(device),
        };
        Ok(Identity::of_program(&spec.segment, program, site))
    }

    fn token_file_grants(&self, site: &SiteSpec, node: NodeId, now: Timestamp) -> Vec<Grant> {
        let token = self.programs.token_files.get(&node);
        match token.map(|token| self.authenticate(token, now)) {
            Some(Ok(Authentication::Credential(id))) => self
                .identify_credential(site, id, now)
                .map(|identity| identity.grants())
                .unwrap_or_default(),
            _ => Vec::new(),
        }
    }

    fn grants_of_all_token_files(&self, context: &Context) -> Vec<Grant> {
        (self.programs.token_files.keys())
            .flat_map(|node| self.token_file_grants(&context.site, *node, context.time))
            .collect()
    }

    pub(super) fn set_token_file(
        &mut self,
        context: &Context,
        nodes: &Nodes,
        node: NodeId,
        token: Option<Digest>,
        audit: &mut AuditLog,
    ) {
        let Some(info) = nodes.get(node) else {
            return;
        };
        match token {
            Some(token) => self.programs.token_files.insert(node, token),
            None => self.programs.token_files.remove(&node),
        };

        let grants = self.token_file_grants(&context.site, node, context.time);
        let is_first_report = self.programs.awaited_token_files.remove(&node);

        // A program that has found no valid token at the raise inherits from the next one.
        let site = &context.site;
        for (name, spec) in programs_of(site) {
            let implicit = self.programs.grants.get_mut(name);
            if let Some(implicit) = implicit.filter(|implicit| implicit.is_inherited)
                && (is_first_report || implicit.grants.is_empty())
                && crate::ownership::reaches(info, &spec.segment)
                && add_missing(&mut implicit.grants, grants.clone())
            {
                let detail = msg!(program_inherited, info.name, describe_grants(&grants));
                audit_program_grants(context, SYSTEM_ACTOR, name, detail, audit);
            }
        }
    }

    /// Marks the programs of a site that reaches level 6. The nodes then report their tokens.
    pub(crate) fn start_program_inheritance(&mut self, site: &SiteSpec, nodes: &Nodes) {
        for (name, spec) in programs_of(site) {
            // Without authentication, no token says what the program needs.
            let grants = if self.auth_required {
                Vec::new()
            } else {
                vec![own_segment(spec)]
            };
            let implicit = ImplicitGrants {
                grants,
                is_inherited: true,
            };
            self.programs.grants.insert(name.clone(), implicit);
        }

        if !self.programs.grants.is_empty() {
            self.programs.awaited_token_files = nodes.ids().copied().collect();
        }
    }

    /// Returns the grants of the client that is applying a configuration, or `None` if it may do
    /// everything.
    pub(crate) fn deployer_grants(
        &self,
        context: &Context,
        run_records: &RunRecords,
    ) -> Option<Vec<Grant>> {
        if !self.auth_required || context.feature_level < FeatureLevel::Six {
            return None;
        }

        let caller = context.caller.authenticated()?;
        let identity = self.identify(
            &context.site,
            run_records,
            &caller.authentication,
            context.time,
        );
        Some(identity.map(|it| it.grants()).unwrap_or_default())
    }

    /// Refuses a configuration whose `operates` gives a program more than the deployer has. Also
    /// refuses one that would take grants from a program, unless a `token_file` stands in for them.
    pub(crate) fn check_declared_grants(
        &self,
        context: &Context,
        site: &SiteSpec,
        deployer: &[Grant],
    ) -> Result<(), Rejection> {
        let has_token_file = !self.grants_of_all_token_files(context).is_empty();

        for (name, spec) in deployed_programs(&context.site, site) {
            let needed = match declared_grants(name, spec) {
                Some(declared) => declared,
                None if has_token_file || !is_program(&context.site, name) => Vec::new(),
                None => self.implicit_grants(name, spec),
            };

            let mut lacking = needed.iter().rev();
            if let Some(grant) = lacking.find(|grant| !grant.is_covered_by(deployer, site)) {
                let message = msg!(deployer_lacks_grant, name, grant);
                return Err(Rejection::new(ErrorCode::Forbidden, message));
            }
        }
        Ok(())
    }

    /// Updates the credentials and the implicit grants after a configuration was applied.
    pub(crate) fn apply_config_to_programs(
        &mut self,
        context: &Context,
        previous: &SiteSpec,
        deployer: Option<&[Grant]>,
        actor: &str,
        audit: &mut AuditLog,
    ) {
        let site = &context.site;
        let python = |name: &Name| site.devices.get(name)?.python.as_ref();
        let programs = &mut self.programs;
        programs
            .credentials
            .retain(|name, _| python(name).is_some());
        programs.grants.retain(|name, _| {
            is_program(site, name) && python(name).is_some_and(|it| it.operates.is_none())
        });

        for (name, spec) in deployed_programs(previous, site) {
            if declared_grants(name, spec).is_none() {
                self.limit_implicit_grants(context, name, spec, deployer, actor, audit);
            }
        }
    }

    fn limit_implicit_grants(
        &mut self,
        context: &Context,
        name: &Name,
        spec: &DeviceSpec,
        deployer: Option<&[Grant]>,
        actor: &str,
        audit: &mut AuditLog,
    ) {
        let recorded = self.programs.grants.remove(name);
        let mut implicit = recorded
            .filter(|implicit| implicit.is_inherited)
            .unwrap_or_else(|| ImplicitGrants {
                grants: vec![own_segment(spec)],
                is_inherited: false,
            });

        let mut allowed = implicit.grants.clone();
        if let Some(deployer) = deployer {
            // What a valid token gives the program anyway does not come from the deployer.
            let mut limit = deployer.to_vec();
            if implicit.is_inherited {
                limit.extend(self.grants_of_all_token_files(context));
            }

            let restrict = |grant: &Grant| grant.restrict_to(&limit, &context.site);
            allowed = implicit.grants.iter().flat_map(restrict).collect();
        }

        let is_limited = allowed != implicit.grants;
        if is_limited {
            let detail = msg!(program_limited_to_deployer, describe_grants(&allowed));
            audit_program_grants(context, actor, name, detail, audit);
        }

        if is_limited || implicit.is_inherited {
            implicit.grants = allowed;
            self.programs.grants.insert(name.clone(), implicit);
        }
    }
}

impl Machine {
    /// Returns what a device's process may do if `node` starts it.
    pub fn program_grants(
        &self,
        device: &Name,
        node: Option<NodeId>,
        now: Timestamp,
    ) -> Vec<Grant> {
        self.access
            .program_grants(&self.site, device, node, now.max(self.time))
    }

    /// Describes what raising the site to level 6 changes for its programs.
    pub fn program_effects_of_raise(&self) -> Vec<String> {
        let programs: Vec<&str> = programs_of(&self.site)
            .map(|(name, _)| name.as_str())
            .collect();
        if self.feature_level >= FeatureLevel::Six || programs.is_empty() || !self.requires_auth() {
            return Vec::new();
        }

        vec![format!(
            "These programs keep the grants of the token in `token_file`, also when that token expires or is revoked: {}. \
             Give a program `operates` to change its grants.",
            programs.join(", ")
        )]
    }

    /// A late command of a former owner must not replace the credential of the running process.
    pub(super) fn issue_program_credential(
        &mut self,
        device: Name,
        credential: ProgramCredential,
        session: SessionId,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        let ownership = self.ownership(python_device(&self.site, &device)?.segment.as_str());
        if (ownership.owner, ownership.session) != (Some(credential.node), session) {
            let message = msg!(not_the_owner_of_program, device);
            return Err(Rejection::new(ErrorCode::StaleEpoch, message));
        }

        self.access.programs.credentials.insert(device, credential);
        effects.push(Effect::AccessChanged);
        Ok(())
    }
}

fn python_device<'a>(site: &'a SiteSpec, device: &Name) -> Result<&'a DeviceSpec, Rejection> {
    let spec = site.devices.get(device);
    spec.filter(|spec| spec.python.is_some())
        .ok_or_else(|| Rejection::new(ErrorCode::BadToken, msg!(not_a_python_device, device)))
}

fn audit_program_grants(
    context: &Context,
    actor: &str,
    program: &Name,
    detail: Message,
    audit: &mut AuditLog,
) {
    let event = AuditEvent {
        actor,
        action: "access",
        target: &Scope::Device(program.clone()).to_string(),
        detail,
        reason: "",
    };
    audit.write(context, event);
}

/// What is known about a caller that has presented the credential of a Python process.
#[derive(Clone, Debug)]
pub struct ProgramIdentity {
    pub device: Name,
    pub(super) grants: Vec<Grant>,
    /// The id of its current run, and the user who started that.
    pub(super) run: Option<(u64, String)>,
}

fn programs_of(site: &SiteSpec) -> impl Iterator<Item = (&Name, &DeviceSpec)> {
    (site.devices.iter()).filter(|(name, _)| is_program(site, name))
}

/// Returns the programs that are new in `next`, or have other code, settings, grants or a segment.
fn deployed_programs<'a>(
    previous: &'a SiteSpec,
    next: &'a SiteSpec,
) -> impl Iterator<Item = (&'a Name, &'a DeviceSpec)> {
    programs_of(next).filter(|(name, new)| {
        let old = previous.devices.get(*name);
        old.is_none_or(|old| (&old.python, &old.segment) != (&new.python, &new.segment))
    })
}

/// Returns the grants of a program with `operates`.
fn declared_grants(name: &Name, spec: &DeviceSpec) -> Option<Vec<Grant>> {
    let entries = spec.python.as_ref()?.operates.as_ref()?;
    let declared = entries
        .iter()
        .filter_map(|entry| PythonOptions::grant_to_operate(entry));

    Some([itself(name)].into_iter().chain(declared).collect())
}

fn itself(name: &Name) -> Grant {
    Grant::operator(Some(Scope::Device(name.clone())))
}

fn own_segment(spec: &DeviceSpec) -> Grant {
    Grant::operator(Some(Scope::Segment(spec.segment.clone())))
}

/// Returns whether any grant was added.
fn add_missing(grants: &mut Vec<Grant>, others: Vec<Grant>) -> bool {
    let before = grants.len();
    for grant in others {
        if !grants.contains(&grant) {
            grants.push(grant);
        }
    }
    grants.len() > before
}
