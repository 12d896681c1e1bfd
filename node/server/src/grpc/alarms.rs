//! gRPC handlers of `AlarmService`. Each one delegates to `labkeeper_api::alarms`.

use crate::Handlers;
use labkeeper_api::alarms::{self, SimpleAlarmOp};
use labkeeper_proto::v1;
use labkeeper_proto::v1::alarm_service_server::AlarmService;
use labkeeper_raft::Cluster;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// Messages queued between a watcher's task and its connection. One waits while one is being sent, and later changes are batched.
const WATCH_QUEUE: usize = 1;

type AlarmOpResult = Result<Response<v1::AlarmDeedResponse>, Status>;

impl Handlers {
    async fn simple_alarm_op(&self, op: SimpleAlarmOp, request: Request<v1::AlarmDeedRequest>) -> AlarmOpResult {
        Ok(Response::new(alarms::run_simple_op(&self.cluster, op, request.into_inner()).await?))
    }
}

#[tonic::async_trait]
impl AlarmService for Handlers {
    type WatchAlarmsStream = ReceiverStream<Result<v1::WatchAlarmsResponse, Status>>;

    async fn list_alarms(&self, request: Request<v1::ListAlarmsRequest>) -> Result<Response<v1::ListAlarmsResponse>, Status> {
        Ok(Response::new(alarms::list(&self.cluster, request.get_ref())?))
    }

    async fn watch_alarms(&self, request: Request<v1::WatchAlarmsRequest>) -> Result<Response<Self::WatchAlarmsStream>, Status> {
        let (out, stream) = mpsc::channel(WATCH_QUEUE);
        let watch = alarms::watch(Cluster::clone(&self.cluster), request.get_ref().all, alarms::PAGE_BYTES, out);
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(watch));
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn list_alarm_journal(
        &self,
        request: Request<v1::ListAlarmJournalRequest>,
    ) -> Result<Response<v1::ListAlarmJournalResponse>, Status> {
        Ok(Response::new(alarms::journal(&self.cluster, request.get_ref())))
    }

    async fn acknowledge_alarm(&self, request: Request<v1::AcknowledgeAlarmRequest>) -> AlarmOpResult {
        Ok(Response::new(alarms::acknowledge(&self.cluster, request.into_inner()).await?))
    }

    async fn shelve_alarm(&self, request: Request<v1::ShelveAlarmRequest>) -> AlarmOpResult {
        Ok(Response::new(alarms::shelve(&self.cluster, request.into_inner()).await?))
    }

    async fn unshelve_alarm(&self, request: Request<v1::AlarmDeedRequest>) -> AlarmOpResult {
        self.simple_alarm_op(SimpleAlarmOp::Unshelve, request).await
    }

    async fn take_alarm_out_of_service(&self, request: Request<v1::AlarmDeedRequest>) -> AlarmOpResult {
        self.simple_alarm_op(SimpleAlarmOp::OutOfService, request).await
    }

    async fn return_alarm_to_service(&self, request: Request<v1::AlarmDeedRequest>) -> AlarmOpResult {
        self.simple_alarm_op(SimpleAlarmOp::ReturnToService, request).await
    }

    async fn reset_alarm(&self, request: Request<v1::AlarmDeedRequest>) -> AlarmOpResult {
        self.simple_alarm_op(SimpleAlarmOp::Reset, request).await
    }

    async fn comment_alarm(&self, request: Request<v1::AlarmDeedRequest>) -> AlarmOpResult {
        self.simple_alarm_op(SimpleAlarmOp::Comment, request).await
    }
}
