//! Hides the type of a driver from its bus, so that the bus is compiled once for all protocols.
//!
//! Each future of a driver costs one allocation, which is small beside the request's system calls.
//! This file only forwards calls, and must make no decisions.

use super::UnchangedDevices;
use crate::driver::{
    Change, Delivery, Driver, DriverError, Pushed, ReadRequest, Reading, Shortfall, WriteError,
    WriteRequest,
};
use crate::send_permit::SendPermit;
use futures::future::BoxFuture;
use labkeeper_model::Epoch;
use std::any::{Any, TypeId};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// Why a downcast cannot fail. `BusLoop::inherit` compares the types.
const SAME_DRIVER_TYPE: &str = "a bus inherits only from a bus with the same type of driver";

/// A read request of any driver. Its query holds the whole request that the driver has planned.
pub(super) type ErasedRequest = ReadRequest<Box<dyn Any + Send + Sync>>;

/// [`Driver`] in a form that allows `dyn`. The methods are documented there.
pub(super) trait ErasedDriver: Any + Send {
    fn driver_type(&self) -> TypeId;

    fn receives_pushes(&self) -> bool;
    fn has_costly_polls(&self) -> bool;

    fn samples_before_request_max(&self) -> usize;

    fn has_slow_writes(&self) -> bool;

    fn plan(&self, device: usize, tags: &[usize]) -> Vec<ErasedRequest>;

    fn narrow(&self, device: usize, refused: &ErasedRequest) -> Option<Vec<ErasedRequest>>;

    fn extra_timeout(&self) -> Duration;

    fn quiet_until(&self) -> Option<Instant>;

    fn connect(&mut self) -> BoxFuture<'_, Result<(), DriverError>>;

    fn is_connected(&self) -> bool;

    fn is_closed_by_peer(&self) -> bool;

    fn handshake<'a>(
        &'a mut self,
        device: usize,
        permit: &'a Arc<SendPermit>,
    ) -> BoxFuture<'a, Result<(), DriverError>>;

    fn needs_handshake(&self, device: usize) -> bool;

    fn needs_claim(&self, device: usize) -> bool;

    fn claim<'a>(
        &'a mut self,
        device: usize,
        epoch: Epoch,
        permit: &'a Arc<SendPermit>,
    ) -> BoxFuture<'a, Result<(), WriteError>>;

    fn read<'a>(
        &'a mut self,
        device: usize,
        request: &'a ErasedRequest,
    ) -> BoxFuture<'a, Result<Vec<Reading>, DriverError>>;

    fn can_write_unconfirmed(&self, device: usize) -> bool;

    fn may_have_ignored_read(&self, device: usize) -> bool;

    fn needs_confirmation(&self, device: usize) -> bool;

    fn confirm_reads(&mut self, device: usize) -> BoxFuture<'_, Result<(), DriverError>>;

    fn shortfall(&self, device: usize, tag: usize) -> Option<Shortfall>;

    fn is_settling(&self, device: usize, tag: usize) -> bool;

    fn write_and_report<'a>(
        &'a mut self,
        request: &'a WriteRequest,
        permit: &'a Arc<SendPermit>,
        report: &'a (dyn Fn(Change) + Sync),
    ) -> BoxFuture<'a, Result<Delivery, WriteError>>;

    fn next_pushed(&mut self) -> BoxFuture<'_, Result<Vec<Pushed>, DriverError>>;

    fn has_backlog(&self) -> bool;

    fn discard_updates(&mut self);

    fn take_undelivered(&mut self) -> Vec<Pushed>;

    fn probe<'a>(
        &'a mut self,
        unit_id: u8,
        query: &'a str,
    ) -> BoxFuture<'a, Result<String, DriverError>>;

    fn take_event_request(&mut self) -> bool;

    fn event_device(&self) -> usize;

    fn handle_event(&mut self) -> BoxFuture<'_, Result<(), DriverError>>;

    fn interrupter(&self) -> Option<Arc<Notify>>;

    fn take_fault(&mut self) -> Option<String>;

    fn inherit<'a>(
        &'a mut self,
        old: &'a mut dyn ErasedDriver,
        unchanged: &'a UnchangedDevices,
    ) -> BoxFuture<'a, Result<(), DriverError>>;

    fn shut_down<'a>(&'a mut self, permit: &'a Arc<SendPermit>) -> BoxFuture<'a, ()>;

    fn close(&mut self);
}

impl<D: Driver + 'static> ErasedDriver for D {
    fn driver_type(&self) -> TypeId {
        TypeId::of::<D>()
    }

    fn receives_pushes(&self) -> bool {
        D::RECEIVES_PUSHES
    }

    fn has_costly_polls(&self) -> bool {
        D::HAS_COSTLY_POLLS
    }

    fn samples_before_request_max(&self) -> usize {
        D::SAMPLES_BEFORE_REQUEST_MAX
    }

    fn has_slow_writes(&self) -> bool {
        D::HAS_SLOW_WRITES
    }

    fn plan(&self, device: usize, tags: &[usize]) -> Vec<ErasedRequest> {
        erase_requests(Driver::plan(self, device, tags))
    }

    fn narrow(&self, device: usize, refused: &ErasedRequest) -> Option<Vec<ErasedRequest>> {
        Driver::narrow(self, device, typed_request(refused)).map(erase_requests)
    }

    fn extra_timeout(&self) -> Duration {
        Driver::extra_timeout(self)
    }

    fn quiet_until(&self) -> Option<Instant> {
        Driver::quiet_until(self)
    }

    fn connect(&mut self) -> BoxFuture<'_, Result<(), DriverError>> {
        Box::pin(Driver::connect(self))
    }

    fn is_connected(&self) -> bool {
        Driver::is_connected(self)
    }

    fn is_closed_by_peer(&self) -> bool {
        Driver::is_closed_by_peer(self)
    }

    fn handshake<'a>(
        &'a mut self,
        device: usize,
        permit: &'a Arc<SendPermit>,
    ) -> BoxFuture<'a, Result<(), DriverError>> {
        Box::pin(Driver::handshake(self, device, permit))
    }

    fn needs_handshake(&self, device: usize) -> bool {
        Driver::needs_handshake(self, device)
    }

    fn needs_claim(&self, device: usize) -> bool {
        Driver::needs_claim(self, device)
    }

    fn claim<'a>(
        &'a mut self,
        device: usize,
        epoch: Epoch,
        permit: &'a Arc<SendPermit>,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        Box::pin(Driver::claim(self, device, epoch, permit))
    }

    fn read<'a>(
        &'a mut self,
        device: usize,
        request: &'a ErasedRequest,
    ) -> BoxFuture<'a, Result<Vec<Reading>, DriverError>> {
        Box::pin(Driver::read(self, device, typed_request(request)))
    }

    fn can_write_unconfirmed(&self, device: usize) -> bool {
        Driver::can_write_unconfirmed(self, device)
    }

    fn may_have_ignored_read(&self, device: usize) -> bool {
        Driver::may_have_ignored_read(self, device)
    }

    fn needs_confirmation(&self, device: usize) -> bool {
        Driver::needs_confirmation(self, device)
    }

    fn confirm_reads(&mut self, device: usize) -> BoxFuture<'_, Result<(), DriverError>> {
        Box::pin(Driver::confirm_reads(self, device))
    }

    fn shortfall(&self, device: usize, tag: usize) -> Option<Shortfall> {
        Driver::shortfall(self, device, tag)
    }

    fn is_settling(&self, device: usize, tag: usize) -> bool {
        Driver::is_settling(self, device, tag)
    }

    fn write_and_report<'a>(
        &'a mut self,
        request: &'a WriteRequest,
        permit: &'a Arc<SendPermit>,
        report: &'a (dyn Fn(Change) + Sync),
    ) -> BoxFuture<'a, Result<Delivery, WriteError>> {
        Box::pin(Driver::write_and_report(self, request, permit, report))
    }

    fn next_pushed(&mut self) -> BoxFuture<'_, Result<Vec<Pushed>, DriverError>> {
        Box::pin(Driver::next_pushed(self))
    }

    fn has_backlog(&self) -> bool {
        Driver::has_backlog(self)
    }

    fn discard_updates(&mut self) {
        Driver::discard_updates(self)
    }

    fn take_undelivered(&mut self) -> Vec<Pushed> {
        Driver::take_undelivered(self)
    }

    fn probe<'a>(
        &'a mut self,
        unit_id: u8,
        query: &'a str,
    ) -> BoxFuture<'a, Result<String, DriverError>> {
        Box::pin(Driver::probe(self, unit_id, query))
    }

    fn take_event_request(&mut self) -> bool {
        Driver::take_event_request(self)
    }

    fn event_device(&self) -> usize {
        Driver::event_device(self)
    }

    fn handle_event(&mut self) -> BoxFuture<'_, Result<(), DriverError>> {
        Box::pin(Driver::handle_event(self))
    }

    fn interrupter(&self) -> Option<Arc<Notify>> {
        Driver::interrupter(self)
    }

    fn take_fault(&mut self) -> Option<String> {
        Driver::take_fault(self)
    }

    fn inherit<'a>(
        &'a mut self,
        old: &'a mut dyn ErasedDriver,
        unchanged: &'a UnchangedDevices,
    ) -> BoxFuture<'a, Result<(), DriverError>> {
        let old: &mut dyn Any = old;
        let old = old.downcast_mut::<D>().expect(SAME_DRIVER_TYPE);
        Box::pin(Driver::inherit(self, old, unchanged))
    }

    fn shut_down<'a>(&'a mut self, permit: &'a Arc<SendPermit>) -> BoxFuture<'a, ()> {
        Box::pin(Driver::shut_down(self, permit))
    }

    fn close(&mut self) {
        Driver::close(self)
    }
}

fn erase_requests<Q: Send + Sync + 'static>(requests: Vec<ReadRequest<Q>>) -> Vec<ErasedRequest> {
    let erase = |request: ReadRequest<Q>| ErasedRequest {
        tags: request.tags.clone(),
        query: Box::new(request),
    };
    requests.into_iter().map(erase).collect()
}

fn typed_request<Q: 'static>(request: &ErasedRequest) -> &ReadRequest<Q> {
    request.query.downcast_ref().expect(SAME_DRIVER_TYPE)
}
