//! The fourteen requests that FogFun sends to Kafka, and their answers, on top of the crate `kafka-protocol`.
//!
//! The five requests about partitions have one form of answer here, a list of `PartitionEntry`s.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{self as kafka, GroupId, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use smol_str::SmolStr;

use super::config::BrokerAddress;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct TopicPartition {
    pub topic: SmolStr,
    pub partition: i32,
}

pub(super) enum Request {
    ApiVersions,
    SaslHandshake(&'static str),
    SaslAuthenticate(String),
    Metadata {
        topics: Vec<SmolStr>,
        may_create: bool,
        with_rights: bool,
    },
    InitProducerId,
    FindCoordinator(String),
    /// Asks a group's coordinator for the rights that the user has on it.
    DescribeGroup(String),
    CreateTopic {
        name: SmolStr,
        partitions: u16,
        replicas: usize,
        retention_ms: i64,
    },
    /// Asks for a topic's settings.
    DescribeTopic(SmolStr),
    Partitions(PartitionRequestKind, Vec<PartitionEntry>),
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum PartitionRequestKind {
    Produce,
    Fetch { wait_ms: i32, bytes_max: usize, partition_bytes_max: usize, is_read_committed: bool },
    ListOffsets { is_read_committed: bool },
    OffsetCommit(String),
    OffsetFetch(String),
}

/// One partition in a request or an answer.
#[derive(Default)]
pub(super) struct PartitionEntry {
    pub(super) of: TopicPartition,
    /// In a request: the partition's leader epoch, so that a deposed leader refuses the request.
    pub(super) leader_epoch: i32,
    /// The topic's id, or 0. A fetch names the topic by id, so that it fails if the topic was deleted and
    /// created again.
    pub(super) topic_id: u128,
    /// In a fetch: the leader epoch of the record before `offset`. In the answer it is set only if the broker
    /// has lost that record: then it is the broker's last epoch up to the requested one, and `offset` is
    /// where that epoch ends.
    pub(super) last_epoch: Option<i32>,
    /// In the answer to a fetch: the partition's end, with open transactions.
    pub(super) high_watermark: i64,
    pub(super) error: i16,
    /// The offset to fetch from or to commit, or the time to look up. In an answer: the offset of the
    /// produced batch, the end of what can be fetched, or the offset that was looked up.
    pub(super) offset: i64,
    pub(super) records: Bytes,
    /// The producer id and first offset of each aborted transaction in `records`.
    pub(super) aborted: Vec<(i64, i64)>,
}

impl PartitionEntry {
    pub(super) fn at(of: &TopicPartition, offset: i64) -> Self {
        Self { of: of.clone(), offset, ..Self::default() }
    }

    /// Whether this part of an answer concerns the partition that was `asked` for. An answer identifies its
    /// topic either by name or by id.
    pub(super) fn answers(&self, asked: &Self) -> bool {
        self.of.partition == asked.of.partition
            && if self.topic_id == 0 {
                self.of.topic == asked.of.topic
            } else {
                self.topic_id == asked.topic_id
            }
    }
}

pub(super) enum Response {
    /// Key, oldest and newest version of each request that the broker knows.
    Versions(Vec<(i16, i16, i16)>),
    Mechanisms(Vec<String>),
    /// The broker's next SASL message, or its reason for refusing the login; and for how many milliseconds
    /// the login is valid, 0 if it never expires.
    Login(Bytes, i64),
    Metadata {
        brokers: Vec<(i32, BrokerAddress)>,
        topics: Vec<(SmolStr, TopicMetadata)>,
    },
    ProducerId(i64, i16),
    Coordinator(i32),
    GroupRights(AuthorizedOperations),
    /// The broker's error message, if it did not create a topic.
    Refusal(Option<String>),
    /// The name and value of each setting of a topic.
    Settings(Vec<(String, String)>),
    Parts(Vec<PartitionEntry>),
}

/// A decoded answer.
pub(super) struct DecodedResponse {
    pub(super) error: i16,
    /// How long the client must send nothing to this broker, because it is over a quota.
    pub(super) throttle_ms: u32,
    pub(super) response: Response,
}

#[derive(Default)]
pub(super) struct TopicMetadata {
    pub(super) error: i16,
    /// The topic's UUID; 0 before Kafka 2.8, which has no topic ids.
    pub(super) id: u128,
    /// The leader of each partition, -1 if there is none, and its epoch.
    pub(super) leaders: Vec<(i32, i32)>,
    /// The lowest number of replicas that any partition of the topic has.
    pub(super) replicas: usize,
    pub(super) rights: AuthorizedOperations,
}

/// What the user may do with a topic or a group: one bit for each of Kafka's operations.
#[derive(Clone, Copy, Default)]
pub(super) struct AuthorizedOperations(pub(super) i32);

#[derive(Clone, Copy, Debug)]
pub(super) enum AclOperation {
    Read = 3,
    Write = 4,
    Describe = 8,
}

impl AuthorizedOperations {
    /// Whether the broker reported the user's permissions, and `operation` is not among them. A real report
    /// always includes Describe, so a set without Describe means that the broker reported nothing.
    pub(super) fn lack(self, operation: AclOperation) -> bool {
        let has = |operation: AclOperation| self.0 & (1 << (operation as u8)) != 0;
        has(AclOperation::Describe) && !has(operation)
    }
}

/// A request type's API key, and the range of its versions that this client supports.
pub(super) struct ApiVersionRange {
    pub(super) name: &'static str,
    pub(super) key: i16,
    pub(super) oldest: i16,
    pub(super) newest: i16,
    /// The first version whose headers have tagged fields.
    flexible: i16,
}

impl Request {
    pub(super) fn api(&self) -> ApiVersionRange {
        let (name, key, oldest, newest, flexible) = match self {
            Self::Partitions(PartitionRequestKind::Produce, _) => ("Produce", 0, 3, 11, 9),
            Self::Partitions(PartitionRequestKind::Fetch { .. }, parts) => {
                ("Fetch", 1, 4, 12 + i16::from(parts.iter().all(|part| part.topic_id != 0)), 12)
            }
            Self::Partitions(PartitionRequestKind::ListOffsets { .. }, _) => ("ListOffsets", 2, 2, 7, 6),
            Self::Metadata { .. } => ("Metadata", 3, 4, 12, 9),
            Self::Partitions(PartitionRequestKind::OffsetCommit(_), _) => ("OffsetCommit", 8, 2, 8, 8),
            Self::Partitions(PartitionRequestKind::OffsetFetch(_), _) => ("OffsetFetch", 9, 2, 7, 6),
            Self::FindCoordinator(_) => ("FindCoordinator", 10, 0, 3, 3),
            // Use at most version 5: from version 6 on, asking about a group that does not exist yet is an
            // error.
            Self::DescribeGroup(_) => ("DescribeGroups", 15, 3, 5, 5),
            Self::SaslHandshake(_) => ("SaslHandshake", 17, 1, 1, 2),
            Self::ApiVersions => ("ApiVersions", 18, 0, 0, 3),
            Self::CreateTopic { .. } => ("CreateTopics", 19, 2, 5, 5),
            Self::DescribeTopic(_) => ("DescribeConfigs", 32, 1, 4, 4),
            Self::InitProducerId => ("InitProducerId", 22, 0, 4, 2),
            Self::SaslAuthenticate(_) => ("SaslAuthenticate", 36, 0, 2, 2),
        };
        ApiVersionRange { name, key, oldest, newest, flexible }
    }

    /// Encodes the request, including its length prefix and header.
    pub(super) fn encode(&self, version: i16, correlation: i32, client_id: &str) -> Option<Bytes> {
        let api = self.api();
        let mut frame = BytesMut::new();
        let header = kafka::RequestHeader::default()
            .with_request_api_key(api.key)
            .with_request_api_version(version)
            .with_correlation_id(correlation)
            .with_client_id(Some(text(client_id)));
        frame.put_u32(0);
        header.encode(&mut frame, 1 + i16::from(version >= api.flexible)).ok()?;
        self.encode_body(version, &mut frame)?;
        let length = u32::try_from(frame.len() - 4).ok()?;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        Some(frame.freeze())
    }

    fn encode_body(&self, version: i16, out: &mut BytesMut) -> Option<()> {
        match self {
            Self::ApiVersions => Ok(()),
            Self::SaslHandshake(mechanism) => {
                kafka::SaslHandshakeRequest::default().with_mechanism(text(mechanism)).encode(out, version)
            }
            Self::SaslAuthenticate(message) => kafka::SaslAuthenticateRequest::default()
                .with_auth_bytes(message.clone().into())
                .encode(out, version),
            Self::Metadata { topics, may_create, with_rights } => {
                let topic =
                    |name: &SmolStr| MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
                kafka::MetadataRequest::default()
                    .with_topics(Some(topics.iter().map(topic).collect()))
                    .with_allow_auto_topic_creation(*may_create)
                    .with_include_topic_authorized_operations(*with_rights && version >= 8)
                    .encode(out, version)
            }
            Self::InitProducerId => {
                kafka::InitProducerIdRequest::default().with_transactional_id(None).encode(out, version)
            }
            Self::FindCoordinator(group) => {
                kafka::FindCoordinatorRequest::default().with_key(text(group)).encode(out, version)
            }
            Self::DescribeGroup(group) => kafka::DescribeGroupsRequest::default()
                .with_groups(vec![GroupId(text(group))])
                .with_include_authorized_operations(true)
                .encode(out, version),
            Self::CreateTopic { name, partitions, replicas, retention_ms } => {
                let setting = |name, value: &str| {
                    CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
                };
                let retention = setting("retention.ms", &retention_ms.to_string());
                let topic = CreatableTopic::default()
                    .with_name(TopicName(text(name)))
                    .with_num_partitions((*partitions).into())
                    .with_replication_factor((*replicas).try_into().ok()?)
                    .with_configs(vec![
                        retention,
                        setting("retention.bytes", "-1"),
                        setting("cleanup.policy", "delete"),
                    ]);
                let request = kafka::CreateTopicsRequest::default().with_timeout_ms(CREATION_MS_MAX);
                request.with_topics(vec![topic]).encode(out, version)
            }
            Self::DescribeTopic(name) => {
                let topic = DescribeConfigsResource::default()
                    .with_resource_type(TOPIC_RESOURCE)
                    .with_resource_name(text(name))
                    .with_configuration_keys(None);
                kafka::DescribeConfigsRequest::default().with_resources(vec![topic]).encode(out, version)
            }
            Self::Partitions(action, parts) => return action.encode(parts, version, out),
        }
        .ok()
    }

    /// The first version in which the client waits out a throttle time (KIP-219). In older versions the
    /// broker has held the answer back for that time.
    fn first_version_that_waits(&self) -> i16 {
        match self {
            Self::Partitions(PartitionRequestKind::Produce, _) | Self::Metadata { .. } => 6,
            Self::Partitions(PartitionRequestKind::Fetch { .. }, _) => 8,
            Self::Partitions(PartitionRequestKind::ListOffsets { .. }, _) => 3,
            Self::Partitions(
                PartitionRequestKind::OffsetCommit(_) | PartitionRequestKind::OffsetFetch(_),
                _,
            ) => 4,
            Self::FindCoordinator(_) | Self::DescribeGroup(_) => 2,
            Self::InitProducerId => 1,
            Self::CreateTopic { .. } => 3,
            Self::DescribeTopic(_) => 2,
            Self::ApiVersions | Self::SaslHandshake(_) | Self::SaslAuthenticate(_) => i16::MAX,
        }
    }

    /// Decodes the answer to this request. `frame` excludes the length prefix.
    pub(super) fn decode(&self, version: i16, mut frame: Bytes) -> Option<DecodedResponse> {
        let bytes = &mut frame;
        let mut throttle_ms = 0;
        kafka::ResponseHeader::decode(bytes, i16::from(version >= self.api().flexible)).ok()?;

        let (error, response) = match self {
            Self::ApiVersions => {
                let answer = kafka::ApiVersionsResponse::decode(bytes, version).ok()?;
                let all = answer.api_keys.iter().map(|api| (api.api_key, api.min_version, api.max_version));
                (answer.error_code, Response::Versions(all.collect()))
            }
            Self::SaslHandshake(_) => {
                let answer = kafka::SaslHandshakeResponse::decode(bytes, version).ok()?;
                let all = answer.mechanisms.iter().map(|name| name.as_str().to_owned());
                (answer.error_code, Response::Mechanisms(all.collect()))
            }
            Self::SaslAuthenticate(_) => {
                let answer = kafka::SaslAuthenticateResponse::decode(bytes, version).ok()?;
                let refusal = if answer.error_code == 0 { None } else { answer.error_message };
                let message = refusal.map_or(answer.auth_bytes, StrBytes::into_bytes);
                (answer.error_code, Response::Login(message, answer.session_lifetime_ms))
            }
            Self::Metadata { .. } => {
                let answer = kafka::MetadataResponse::decode(bytes, version).ok()?;
                throttle_ms = answer.throttle_time_ms;
                (0, metadata(answer, version)?)
            }
            Self::InitProducerId => {
                let answer = kafka::InitProducerIdResponse::decode(bytes, version).ok()?;
                throttle_ms = answer.throttle_time_ms;
                (answer.error_code, Response::ProducerId(answer.producer_id.0, answer.producer_epoch))
            }
            Self::FindCoordinator(_) => {
                let answer = kafka::FindCoordinatorResponse::decode(bytes, version).ok()?;
                throttle_ms = answer.throttle_time_ms;
                (answer.error_code, Response::Coordinator(answer.node_id.0))
            }
            Self::DescribeGroup(_) => {
                let answer = kafka::DescribeGroupsResponse::decode(bytes, version).ok()?;
                throttle_ms = answer.throttle_time_ms;
                let group = answer.groups.first()?;
                (group.error_code, Response::GroupRights(AuthorizedOperations(group.authorized_operations)))
            }
            Self::CreateTopic { .. } => {
                let answer = kafka::CreateTopicsResponse::decode(bytes, version).ok()?;
                throttle_ms = answer.throttle_time_ms;
                let topic = answer.topics.first()?;
                let why = topic.error_message.as_ref().map(|why| why.as_str().to_owned());
                (topic.error_code, Response::Refusal(why))
            }
            Self::DescribeTopic(_) => {
                let answer = kafka::DescribeConfigsResponse::decode(bytes, version).ok()?;
                throttle_ms = answer.throttle_time_ms;
                let topic = answer.results.first()?;
                let settings = topic.configs.iter().filter_map(|it| {
                    Some((it.name.as_str().to_owned(), it.value.as_ref()?.as_str().to_owned()))
                });
                (topic.error_code, Response::Settings(settings.collect()))
            }
            Self::Partitions(action, _) => {
                let mut parts = Vec::new();
                (action.decode(version, bytes, &mut parts, &mut throttle_ms)?, Response::Parts(parts))
            }
        };

        let must_wait = version >= self.first_version_that_waits();
        let throttle_ms = if must_wait { throttle_ms.try_into().unwrap_or(0) } else { 0 };
        Some(DecodedResponse { error, throttle_ms, response })
    }
}

impl PartitionRequestKind {
    fn encode(&self, parts: &[PartitionEntry], version: i16, out: &mut BytesMut) -> Option<()> {
        let topics = parts.chunk_by(|one, other| one.of.topic == other.of.topic);
        let topics = topics.map(|parts| (TopicName(text(&parts[0].of.topic)), parts.iter()));
        let size = |bytes: &usize| i32::try_from(*bytes).unwrap_or(i32::MAX);

        match self {
            Self::Produce => {
                let part = |part: &PartitionEntry| {
                    let data = PartitionProduceData::default().with_index(part.of.partition);
                    data.with_records(Some(part.records.clone()))
                };
                let topics = topics.map(|(name, parts)| {
                    TopicProduceData::default().with_name(name).with_partition_data(parts.map(part).collect())
                });
                let request = kafka::ProduceRequest::default().with_transactional_id(None).with_acks(-1);
                request
                    .with_timeout_ms(REPLICATION_MS_MAX)
                    .with_topic_data(topics.collect())
                    .encode(out, version)
            }
            Self::Fetch { wait_ms, bytes_max, partition_bytes_max, is_read_committed } => {
                let part = |part: &PartitionEntry| {
                    let last_epoch = if version >= 12 { part.last_epoch } else { None };
                    FetchPartition::default()
                        .with_partition(part.of.partition)
                        .with_current_leader_epoch(part.leader_epoch)
                        .with_fetch_offset(part.offset)
                        .with_last_fetched_epoch(last_epoch.unwrap_or(-1))
                        .with_partition_max_bytes(size(partition_bytes_max))
                };
                let topics = topics.map(|(name, parts)| {
                    let id =
                        parts.as_slice()[0].topic_id.to_be_bytes().to_vec().try_into().unwrap_or_default();
                    FetchTopic::default()
                        .with_topic(name)
                        .with_topic_id(id)
                        .with_partitions(parts.map(part).collect())
                });
                kafka::FetchRequest::default()
                    .with_max_wait_ms(*wait_ms)
                    .with_min_bytes(1)
                    .with_max_bytes(size(bytes_max))
                    .with_isolation_level((*is_read_committed).into())
                    .with_topics(topics.collect())
                    .encode(out, version)
            }
            Self::ListOffsets { is_read_committed } => {
                let part = |part: &PartitionEntry| {
                    let data = ListOffsetsPartition::default().with_partition_index(part.of.partition);
                    data.with_current_leader_epoch(part.leader_epoch).with_timestamp(part.offset)
                };
                let topics = topics.map(|(name, parts)| {
                    ListOffsetsTopic::default().with_name(name).with_partitions(parts.map(part).collect())
                });
                kafka::ListOffsetsRequest::default()
                    .with_replica_id((-1).into())
                    .with_isolation_level((*is_read_committed).into())
                    .with_topics(topics.collect())
                    .encode(out, version)
            }
            Self::OffsetCommit(group) => {
                let part = |part: &PartitionEntry| {
                    let data =
                        OffsetCommitRequestPartition::default().with_partition_index(part.of.partition);
                    data.with_committed_offset(part.offset)
                };
                let topics = topics.map(|(name, parts)| {
                    OffsetCommitRequestTopic::default()
                        .with_name(name)
                        .with_partitions(parts.map(part).collect())
                });
                let request = kafka::OffsetCommitRequest::default().with_group_id(GroupId(text(group)));
                request.with_topics(topics.collect()).encode(out, version)
            }
            Self::OffsetFetch(group) => {
                let topics = topics.map(|(name, parts)| {
                    let indexes = parts.map(|part| part.of.partition).collect();
                    OffsetFetchRequestTopic::default().with_name(name).with_partition_indexes(indexes)
                });
                let request = kafka::OffsetFetchRequest::default().with_group_id(GroupId(text(group)));
                request.with_topics(Some(topics.collect())).encode(out, version)
            }
        }
        .ok()
    }

    /// Fills in the answer's partitions and throttle time, and returns the error code of the whole answer.
    fn decode(
        &self,
        version: i16,
        bytes: &mut Bytes,
        parts: &mut Vec<PartitionEntry>,
        throttle_ms: &mut i32,
    ) -> Option<i16> {
        let part = |topic: &TopicName, partition, error, offset| {
            let of = TopicPartition { topic: topic.as_str().into(), partition };
            PartitionEntry { of, error, offset, ..PartitionEntry::default() }
        };

        match self {
            Self::Produce => {
                let answer = kafka::ProduceResponse::decode(bytes, version).ok()?;
                *throttle_ms = answer.throttle_time_ms;
                for topic in &answer.responses {
                    for it in &topic.partition_responses {
                        parts.push(part(&topic.name, it.index, it.error_code, it.base_offset));
                    }
                }
            }
            Self::Fetch { is_read_committed, .. } => {
                let answer = kafka::FetchResponse::decode(bytes, version).ok()?;
                *throttle_ms = answer.throttle_time_ms;
                for topic in &answer.responses {
                    for it in &topic.partitions {
                        let end = if *is_read_committed { it.last_stable_offset } else { it.high_watermark };
                        let aborted = it.aborted_transactions.iter().flatten();
                        let diverging = Some(&it.diverging_epoch).filter(|it| it.end_offset >= 0);
                        let offset = diverging.map_or(end, |it| it.end_offset);
                        parts.push(PartitionEntry {
                            topic_id: topic.topic_id.as_u128(),
                            last_epoch: diverging.map(|it| it.epoch),
                            high_watermark: it.high_watermark,
                            records: it.records.clone().unwrap_or_default(),
                            aborted: aborted.map(|it| (it.producer_id.0, it.first_offset)).collect(),
                            ..part(&topic.topic, it.partition_index, it.error_code, offset)
                        });
                    }
                }
                // A client that is over its quota gets an answer without partitions.
                let is_throttled = parts.is_empty() && answer.throttle_time_ms > 0;
                return Some(if is_throttled { code::THROTTLED } else { answer.error_code });
            }
            Self::ListOffsets { .. } => {
                let answer = kafka::ListOffsetsResponse::decode(bytes, version).ok()?;
                *throttle_ms = answer.throttle_time_ms;
                for topic in &answer.topics {
                    for it in &topic.partitions {
                        parts.push(part(&topic.name, it.partition_index, it.error_code, it.offset));
                    }
                }
            }
            Self::OffsetCommit(_) => {
                let answer = kafka::OffsetCommitResponse::decode(bytes, version).ok()?;
                *throttle_ms = answer.throttle_time_ms;
                for topic in &answer.topics {
                    for it in &topic.partitions {
                        parts.push(part(&topic.name, it.partition_index, it.error_code, 0));
                    }
                }
            }
            Self::OffsetFetch(_) => {
                let answer = kafka::OffsetFetchResponse::decode(bytes, version).ok()?;
                *throttle_ms = answer.throttle_time_ms;
                for topic in &answer.topics {
                    for it in &topic.partitions {
                        parts.push(part(&topic.name, it.partition_index, it.error_code, it.committed_offset));
                    }
                }
                return Some(answer.error_code);
            }
        }
        Some(0)
    }
}

fn metadata(answer: kafka::MetadataResponse, version: i16) -> Option<Response> {
    let mut brokers = Vec::new();
    let mut topics = Vec::new();
    for broker in answer.brokers.iter().filter(|broker| broker.node_id.0 >= 0) {
        let address =
            BrokerAddress { host: broker.host.as_str().to_owned(), port: broker.port.try_into().ok()? };
        brokers.push((broker.node_id.0, address));
    }
    for topic in &answer.topics {
        let mut leaders = vec![(-1, -1); topic.partitions.len()];
        for it in &topic.partitions {
            // Before Kafka 2.4 the epoch is stale during a reassignment, and the leader would refuse it.
            let epoch = if version >= 9 { it.leader_epoch } else { -1 };
            *leaders.get_mut(usize::try_from(it.partition_index).ok()?)? = (it.leader_id.0, epoch);
        }
        let metadata = TopicMetadata {
            error: topic.error_code,
            id: topic.topic_id.as_u128(),
            leaders,
            replicas: topic.partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(0),
            rights: AuthorizedOperations(topic.topic_authorized_operations),
        };
        topics.push((topic.name.as_ref()?.as_str().into(), metadata));
    }
    Some(Response::Metadata { brokers, topics })
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Kafka's error codes that the connectors tell apart.
pub(super) mod code {
    pub(crate) const OFFSET_OUT_OF_RANGE: i16 = 1;
    /// A batch was damaged on its way. Before Kafka 2.4 also: a record for a compacted topic has no key.
    pub(crate) const CORRUPT: i16 = 2;
    pub(crate) const UNKNOWN_TOPIC: i16 = 3;
    pub(crate) const LEADER_NOT_AVAILABLE: i16 = 5;
    /// A batch is too large for the broker. FogFun also uses this code for an answer that exceeds its own
    /// size limit.
    pub(crate) const MESSAGE_TOO_LARGE: i16 = 10;
    /// A network error. FogFun also uses this code for a request that got no answer.
    pub(crate) const NETWORK: i16 = 13;
    pub(crate) const NOT_ENOUGH_REPLICAS: i16 = 19;
    pub(crate) const TOPIC_FORBIDDEN: i16 = 29;
    pub(crate) const GROUP_FORBIDDEN: i16 = 30;
    pub(crate) const CLUSTER_FORBIDDEN: i16 = 31;
    pub(crate) const INVALID_TIMESTAMP: i16 = 32;
    /// The broker does not support the request's version. FogFun also uses this code for a request type that
    /// the broker does not offer.
    pub(crate) const UNSUPPORTED_VERSION: i16 = 35;
    pub(crate) const DUPLICATE_SEQUENCE: i16 = 46;
    /// Stands for the empty answer to a fetch that is over its quota. Kafka has no such code.
    pub(crate) const THROTTLED: i16 = i16::MIN;
    /// The errors that concern a whole topic: unknown name, unknown id, or access denied.
    pub(crate) const OF_TOPIC: [i16; 3] = [UNKNOWN_TOPIC, 100, TOPIC_FORBIDDEN];
    /// The batch is too large (two codes), for an invalid topic, or has an invalid record.
    pub(crate) const UNFIT: [i16; 4] = [MESSAGE_TOO_LARGE, 18, 17, 87];
    /// The broker refuses the sequence number, the producer's epoch (two codes) or the producer's id (two
    /// codes).
    pub(crate) const STAMP_REFUSED: [i16; 5] = [45, 47, 90, 49, 59];
}

/// Whether Kafka's protocol marks the error as temporary.
pub(super) fn is_retriable(error: i16) -> bool {
    ResponseError::try_from_code(error).is_some_and(|error| error.is_retriable())
}

pub(super) fn describe(error: i16) -> String {
    match error {
        code::UNKNOWN_TOPIC | 100 => "it does not exist".to_owned(),
        22 | 25 | 27 => {
            "another consumer uses it; give this ingress a different `consumerGroupId`".to_owned()
        }
        code::TOPIC_FORBIDDEN | code::GROUP_FORBIDDEN | code::CLUSTER_FORBIDDEN => {
            "the broker's access list (ACL) forbids it".to_owned()
        }
        _ => match ResponseError::try_from_code(error) {
            Some(name) => format!("the broker says {name} ({error})"),
            None => "the broker's answer is incomplete".to_owned(),
        },
    }
}

/// How long a broker may wait for its replicas to acknowledge a batch, in milliseconds. It is less than this
/// client's timeout for the answer.
const REPLICATION_MS_MAX: i32 = 20_000;
/// How long the controller may take to create a topic, in milliseconds. It is less than a probe waits.
const CREATION_MS_MAX: i32 = 8_000;
const TOPIC_RESOURCE: i8 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    fn fetch(topic_id: u128) -> Request {
        let of = TopicPartition { topic: "names".into(), partition: 1 };
        let action = PartitionRequestKind::Fetch {
            wait_ms: 0,
            bytes_max: 1,
            partition_bytes_max: 1,
            is_read_committed: true,
        };
        let part = PartitionEntry { topic_id, last_epoch: Some(0x4550_4f43), ..PartitionEntry::at(&of, 9) };
        Request::Partitions(action, vec![part])
    }

    #[test]
    fn a_fetch_has_the_topics_id_and_the_last_epoch_where_the_broker_knows_them() {
        let request = fetch(u128::from_be_bytes(*b"the id of topics"));
        assert_eq!((request.api().newest, fetch(0).api().newest), (13, 12));
        for (version, expected) in
            [(4, [true, false, false]), (12, [true, false, true]), (13, [false, true, true])]
        {
            let bytes = request.encode(version, 1, "").unwrap();
            let has = |text| String::from_utf8_lossy(&bytes).contains(text);
            assert_eq!(["names", "the id of topics", "EPOC"].map(has), expected, "{version}");
        }
    }

    #[test]
    fn leader_epochs_of_brokers_before_kafka_2_4_are_ignored() {
        use kafka::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
        let partition = MetadataResponsePartition::default().with_leader_id(1.into()).with_leader_epoch(5);
        let topic = MetadataResponseTopic::default().with_partitions(vec![partition]);
        let answer = kafka::MetadataResponse::default().with_topics(vec![topic]);
        for (version, epoch) in [(8, -1), (9, 5)] {
            let Some(Response::Metadata { topics, .. }) = metadata(answer.clone(), version) else { panic!() };
            assert_eq!(topics[0].1.leaders, [(1, epoch)]);
        }
    }

    #[test]
    fn an_empty_answer_to_a_fetch_is_told_from_a_throttled_one() {
        for (throttle_ms, expected) in [(0, 0), (9, code::THROTTLED)] {
            let frame = vec![0, 0, 0, 1, 0, 0, 0, throttle_ms, 0, 0, 0, 0];
            assert_eq!(fetch(0).decode(4, frame.into()).unwrap().error, expected);
        }
    }

    #[test]
    fn a_throttle_time_counts_unless_the_broker_has_waited_itself() {
        let request = Request::Partitions(PartitionRequestKind::Produce, Vec::new());
        for (version, expected) in [(5, 0), (6, 9)] {
            let frame = vec![0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9];
            assert_eq!(request.decode(version, frame.into()).unwrap().throttle_ms, expected);
        }
    }
}
