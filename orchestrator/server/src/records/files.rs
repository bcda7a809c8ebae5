//! Reads the files of all nodes, and serves this node's files to the others.
//!
//! Nodes may share a store or have one each. A file's name is the same everywhere, so the union of
//! all lists has each file once.

use core::ops::Range;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use espalier_orchestrator_core::{ChannelId, NodeId};
use espalier_proto::cluster::v1 as nodes;
use espalier_proto::cluster::v1::record_file_service_client::RecordFileServiceClient;
use espalier_proto::cluster::v1::record_file_service_server::RecordFileService;
use espalier_records::{FileName, Reading, StoreError, Table, read_for, without_merged};
use futures::future::join_all;
use futures::{FutureExt as _, StreamExt as _};
use tonic::{Code, Request, Response, Status};

use super::{Records, Selection};
use crate::api::status::ReportError;

/// How long a report waits for the list of another node.
const LIST_WITHIN: Duration = Duration::from_secs(5);
/// The number of files that are fetched ahead.
const FETCHED_AHEAD: usize = 8;
/// The largest file, in bytes: an hour of a million viewers at one node.
const MAX_FILE: usize = 2 << 30;

type Client = RecordFileServiceClient<tonic::transport::Channel>;

impl Records {
    /// Passes the rows of a channel to a reading, at least those of `span`. Returns the reading, and
    /// sentences about what is missing.
    pub(crate) async fn read<R: Reading>(
        &self,
        selection: &Selection,
        span: &Range<i64>,
        begin: impl Fn() -> R + Send + Sync,
    ) -> Result<(R, Vec<String>), ReportError> {
        match self.read_once(selection, span, begin()).boxed().await {
            // A node has merged an hour meanwhile.
            Err(ReportError::Store(StoreError::Missing)) => {
                self.read_once(selection, span, begin()).boxed().await
            }
            read => read,
        }
    }

    async fn read_once<R: Reading>(
        &self,
        Selection { channel, owner }: &Selection,
        span: &Range<i64>,
        mut reading: R,
    ) -> Result<(R, Vec<String>), ReportError> {
        let (places, mut warnings) = self.find(reading.table(), channel, span).await?;
        let names = without_merged(&places.keys().cloned().collect());
        let fetch =
            |name: FileName| async { (self.fetch(&name, places[&name].clone()).await, name) };
        let mut files = futures::stream::iter(names).map(fetch).buffered(FETCHED_AHEAD);
        while let Some((content, name)) = files.next().await {
            let (content, owner) = (content?, *owner);
            let added = self.compute(move || (read_for(owner, content, &mut reading), reading));
            let (outcome, continued) = added.await.ok_or(ReportError::Failed)?;
            reading = continued;
            if let Err(error) = outcome {
                warnings.push(format!(
                    "The file {name} is damaged, so its rows are missing ({error})."
                ));
            }
        }
        Ok((reading, warnings))
    }

    /// Lists the files of all nodes, each with the node to ask for it; `None` stands for this one.
    async fn find(
        &self,
        table: Table,
        channel: &ChannelId,
        span: &Range<i64>,
    ) -> Result<(BTreeMap<FileName, Option<Client>>, Vec<String>), ReportError> {
        let this = self.directory.ownership().this();
        let all: Vec<NodeId> =
            self.cluster.meta().read(|_, state| state.nodes().keys().copied().collect());
        let others = all.into_iter().filter(|node| *node != this);
        let request = nodes::ListRecordFilesRequest {
            table: table.name().to_owned(),
            channel: channel.to_string(),
            start_ms: span.start,
            end_ms: span.end,
        };
        let asked = others.map(async |node| (node, self.ask(node, request.clone()).await));
        let (mut places, mut warnings) = (BTreeMap::new(), Vec::new());
        for (node, answer) in join_all(asked).await {
            match answer {
                Some((client, names)) => {
                    let names = names.iter().filter_map(|it| FileName::parse(it));
                    places.extend(names.map(|name| (name, Some(client.clone()))));
                }
                None => warnings.push(format!(
                    "Node {node} gave no records. Unless the nodes share a target, those of its viewers are missing."
                )),
            }
        }
        let own = self.list(table, channel, span).await?;
        places.extend(own.into_iter().map(|name| (name, None)));
        Ok((places, warnings))
    }

    async fn ask(
        &self,
        node: NodeId,
        request: nodes::ListRecordFilesRequest,
    ) -> Option<(Client, Vec<String>)> {
        let transport = self.directory.ownership().transport(node)?;
        let mut client = Client::new(transport).max_decoding_message_size(MAX_FILE);
        let listed = tokio::time::timeout(LIST_WITHIN, client.list_record_files(request)).await;
        Some((client, listed.ok()?.ok()?.into_inner().names))
    }

    async fn list(
        &self,
        table: Table,
        channel: &ChannelId,
        span: &Range<i64>,
    ) -> Result<BTreeSet<FileName>, StoreError> {
        // If this fails, the report lacks the last seconds, and the log says why.
        self.flush().await;
        self.recorder.store().list(table, channel.as_str(), span.start, span.end).await
    }

    async fn fetch(&self, name: &FileName, place: Option<Client>) -> Result<Bytes, ReportError> {
        let Some(mut client) = place else {
            return Ok(self.recorder.store().get(name).await?);
        };
        let request = nodes::ReadRecordFileRequest { name: name.to_string() };
        match client.read_record_file(request).await {
            Ok(answer) => Ok(answer.into_inner().content),
            Err(status) if status.code() == Code::NotFound => Err(StoreError::Missing.into()),
            Err(_) => Err(ReportError::NodeLost),
        }
    }
}

/// Implements `espalier.cluster.v1.RecordFileService`.
pub(crate) struct FileService(pub(crate) Option<Arc<Records>>);

#[tonic::async_trait]
impl RecordFileService for FileService {
    async fn list_record_files(
        &self,
        request: Request<nodes::ListRecordFilesRequest>,
    ) -> Result<Response<nodes::ListRecordFilesResponse>, Status> {
        let (records, wanted) = (self.0.as_ref().ok_or(ReportError::Off)?, request.into_inner());
        let named = Table::named(&wanted.table).zip(wanted.channel.parse().ok());
        let (table, channel) = named.ok_or(ReportError::Store(StoreError::Missing))?;
        let listed = records.list(table, &channel, &(wanted.start_ms..wanted.end_ms)).await;
        let names = listed.map_err(ReportError::from)?.iter().map(FileName::to_string).collect();
        Ok(Response::new(nodes::ListRecordFilesResponse { names }))
    }

    async fn read_record_file(
        &self,
        request: Request<nodes::ReadRecordFileRequest>,
    ) -> Result<Response<nodes::ReadRecordFileResponse>, Status> {
        let records = self.0.as_ref().ok_or(ReportError::Off)?;
        let name = FileName::parse(&request.get_ref().name)
            .ok_or(ReportError::Store(StoreError::Missing))?;
        let content = records.fetch(&name, None).await?;
        Ok(Response::new(nodes::ReadRecordFileResponse { content }))
    }
}
