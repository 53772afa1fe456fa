//! Writes the result of a request in the client's protocol.

use bytes::Bytes;
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Empty, Full};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Response, StatusCode};
use otlp::{Malformed, Report};
use prost::Message;

use crate::ingest::PointsError;

const PROTOBUF: &str = "application/x-protobuf";
const GRPC: &str = "application/grpc";

type Reply = Response<BoxBody<Bytes, !>>;

#[derive(Clone, Copy, Debug)]
pub(super) enum Protocol {
    Grpc,
    Protobuf,
    Other,
}

/// Why nothing of a request was counted. Clients retry only `Incomplete` and `Stopping`.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error(
        "only metrics are accepted; set OTEL_TRACES_EXPORTER=none and OTEL_LOGS_EXPORTER=none in the application"
    )]
    OtherSignal,
    #[error("unknown path; OTEL_EXPORTER_OTLP_METRICS_ENDPOINT must end in /v1/metrics for HTTP")]
    UnknownPath,
    #[error("this port only receives metrics, with POST")]
    Method,
    #[error(
        "only protobuf is accepted; set OTEL_EXPORTER_OTLP_PROTOCOL to http/protobuf or grpc, or in Node use the package @opentelemetry/exporter-metrics-otlp-proto"
    )]
    ContentType,
    #[error("the compression is not supported; set OTEL_EXPORTER_OTLP_COMPRESSION to gzip or none")]
    Encoding,
    #[error("a client has tried TLS; let OTEL_EXPORTER_OTLP_ENDPOINT begin with http://")]
    Tls,
    #[error(
        "the request has more than {0} bytes; send fewer series, or raise --body-bytes-max and the memory limit"
    )]
    TooLarge(usize),
    #[error("the body is not valid gzip")]
    Gzip,
    #[error(transparent)]
    Malformed(Malformed),
    #[error("the body has not arrived completely within 10 seconds")]
    Incomplete,
    #[error("the adapter is shutting down")]
    Stopping,
}

/// The status codes of gRPC that are used.
#[derive(Clone, Copy)]
enum Code {
    Ok = 0,
    InvalidArgument = 3,
    ResourceExhausted = 8,
    Unimplemented = 12,
    Unavailable = 14,
}

#[derive(Message)]
struct ExportResponse {
    #[prost(message, optional, tag = "1")]
    partial_success: Option<PartialSuccess>,
}

#[derive(Message)]
struct PartialSuccess {
    #[prost(uint64, tag = "1")]
    rejected_points: u64,
    #[prost(string, tag = "2")]
    message: String,
}

/// The body of an error over HTTP.
#[derive(Message)]
struct Status {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
}

impl From<PointsError> for Refusal {
    fn from(error: PointsError) -> Self {
        match error {
            PointsError::Malformed(error) => Self::Malformed(error),
            PointsError::Stopping => Self::Stopping,
        }
    }
}

impl Refusal {
    fn codes(&self) -> (StatusCode, Code) {
        match self {
            Self::OtherSignal | Self::UnknownPath => (StatusCode::NOT_FOUND, Code::Unimplemented),
            Self::Method => (StatusCode::METHOD_NOT_ALLOWED, Code::Unimplemented),
            Self::ContentType | Self::Encoding => {
                (StatusCode::UNSUPPORTED_MEDIA_TYPE, Code::Unimplemented)
            }
            Self::TooLarge(_) => (StatusCode::PAYLOAD_TOO_LARGE, Code::ResourceExhausted),
            Self::Tls | Self::Gzip | Self::Malformed(_) => {
                (StatusCode::BAD_REQUEST, Code::InvalidArgument)
            }
            Self::Incomplete | Self::Stopping => {
                (StatusCode::SERVICE_UNAVAILABLE, Code::Unavailable)
            }
        }
    }
}

impl Protocol {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let value = headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
        let media_type = value
            .and_then(|it| it.split(';').next())
            .unwrap_or_default();
        match media_type.trim().to_ascii_lowercase().as_str() {
            GRPC | "application/grpc+proto" => Self::Grpc,
            PROTOBUF | "application/protobuf" => Self::Protobuf,
            _ => Self::Other,
        }
    }

    pub(super) fn reply(self, result: Result<Report, Refusal>) -> Reply {
        match (self, result) {
            (Self::Grpc, Ok(report)) => grpc_success(&export_response(&report)),
            (Self::Grpc, Err(refusal)) => grpc_failure(&refusal),
            (_, Ok(report)) => http(StatusCode::OK, PROTOBUF, export_response(&report)),
            (Self::Protobuf, Err(refusal)) => {
                let (status, code) = refusal.codes();
                let body = Status {
                    code: code as i32,
                    message: refusal.to_string(),
                };
                http(status, PROTOBUF, body.encode_to_vec())
            }
            (Self::Other, Err(refusal)) => http(
                refusal.codes().0,
                "text/plain",
                format!("{refusal}\n").into_bytes(),
            ),
        }
    }
}

fn export_response(report: &Report) -> Vec<u8> {
    let rejected_points = report.rejected_points();
    let partial_success = (rejected_points > 0).then(|| PartialSuccess {
        rejected_points,
        message: report.explanation(),
    });
    ExportResponse { partial_success }.encode_to_vec()
}

fn http(status: StatusCode, content_type: &'static str, body: Vec<u8>) -> Reply {
    let mut reply = with_type(content_type, Full::from(body).boxed());
    *reply.status_mut() = status;
    reply
}

fn grpc_success(message: &[u8]) -> Reply {
    const UNCOMPRESSED: u8 = 0;
    let length = (message.len() as u32).to_be_bytes();
    let frame = [&[UNCOMPRESSED], &length[..], message].concat();
    let trailers = std::future::ready(Some(Ok(grpc_status(Code::Ok))));
    with_type(GRPC, Full::from(frame).with_trailers(trailers).boxed())
}

/// A failure has its status among the headers, and no body.
fn grpc_failure(refusal: &Refusal) -> Reply {
    let mut reply = with_type(GRPC, Empty::new().boxed());
    let headers = reply.headers_mut();
    headers.extend(grpc_status(refusal.codes().1));
    headers.insert("grpc-accept-encoding", HeaderValue::from_static("gzip"));
    // All messages are printable ASCII without `%`, so they need no escaping.
    if let Ok(message) = HeaderValue::try_from(refusal.to_string()) {
        headers.insert("grpc-message", message);
    }
    reply
}

fn grpc_status(code: Code) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert("grpc-status", (code as u16).into());
    headers
}

fn with_type(content_type: &'static str, body: BoxBody<Bytes, !>) -> Reply {
    let mut reply = Response::new(body);
    reply
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply
}
