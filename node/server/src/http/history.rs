//! HTTP routes for history: queries as JSON or CSV, and CSV import.

use super::HttpState;
use super::error::{HttpError, JsonResult};
use super::request::{Body as RequestBody, Parameters, body_bytes, query};
use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use labkeeper_api::error::ApiError;
use labkeeper_api::history::import_file::import_file;
use labkeeper_api::history::{History, QueryStream};
use labkeeper_config::{
    ConfigError, DayMonthOrder, Encoding, Epoch, OptionHints, SamplesFormat, parse_samples,
    tag_lookup,
};
use labkeeper_history::csv;
use labkeeper_history::query::SampleRun;
use labkeeper_history::wide::{self, WideError, WideTable};
use labkeeper_host::clock;
use labkeeper_model::{ErrorCode, TagPath};
use labkeeper_proto::v1;
use labkeeper_raft::run_blocking;
use serde::Deserialize;
use std::collections::BTreeMap;
use tokio_stream::wrappers::ReceiverStream;

/// Maximum rows in a JSON response. The response is built in memory, and this many rows take 45 MB.
const JSON_ROWS_MAX: usize = 1_000_000;
/// Maximum rows of a CSV response that are buffered. They take 2 MB, the same as two messages in
/// flight.
const BUFFERED_ROWS_MAX: usize = 131_072;
/// Maximum cells of a wide table: a day of 23 tags at one row per second. They take about as much
/// memory as the largest JSON response.
const WIDE_CELLS_MAX: u64 = 2_000_000;
/// The default start of a query, relative to now.
const FROM_DEFAULT_MS: i64 = -3_600_000;

/// The format of a query's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Json,
    /// CSV with one row per sample.
    Csv,
    /// CSV with one column per tag and one row per interval.
    Wide {
        every_ms: i64,
    },
}

/// `GET /api/v1/history?selector=GLOB&from=MS&to=MS&points=N&format=csv`. Times are UTC in
/// milliseconds; negative ones count back from now.
pub(crate) async fn get(
    State(state): State<HttpState>,
    parameters: Parameters<Vec<(String, String)>>,
) -> Result<Response, HttpError> {
    let (request, format) = parse_query(query(parameters)?)?;
    let run_query = || state.services.history.query(&request);
    match format {
        Format::Csv => return Ok(csv_response(request.points_max > 0, run_query).await?),
        Format::Wide { every_ms } => {
            return Ok(wide_response(&state.services.history, &request, every_ms).await?);
        }
        Format::Json => {}
    }

    let mut messages = run_query().await?;
    let mut response = v1::QueryHistoryResponse::default();
    let mut rows = 0;
    while let Some(message) = messages.recv().await {
        let message = message?;
        rows += rows_of(&message);
        if rows > JSON_ROWS_MAX {
            let problem = format!(
                "more than {JSON_ROWS_MAX} rows; request a shorter period, set points, or use format=csv"
            );
            return Err(ApiError::new(ErrorCode::TooLarge, problem).into());
        }
        response.tags.extend(message.tags);
    }

    Ok(Json(response).into_response())
}

fn rows_of(message: &v1::QueryHistoryResponse) -> usize {
    message.tags.iter().map(|tag| tag.quality.len()).sum()
}

/// Which field comes first in the dates of a CSV file.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum DateOrder {
    Day,
    Month,
    Year,
}

/// Streams a query's result as CSV. Errors must be found before the response starts, because after
/// the headers the only way to fail is to break the connection.
///
/// A result that is too large to buffer is therefore queried twice, first to check that it
/// succeeds. Reading samples is cheap compared to formatting them as text.
async fn csv_response<QueryFuture: Future<Output = Result<QueryStream, ApiError>>>(
    is_aggregated: bool,
    run_query: impl Fn() -> QueryFuture,
) -> Result<Response, ApiError> {
    let mut messages = run_query().await?;
    let mut buffered = vec![];
    let mut rows = 0;
    while let Some(message) = messages.recv().await.transpose()? {
        rows += rows_of(&message);
        if rows <= BUFFERED_ROWS_MAX {
            buffered.push(Ok(message));
        }
    }

    let messages = if rows <= BUFFERED_ROWS_MAX {
        stream::iter(buffered).left_stream()
    } else {
        ReceiverStream::new(run_query().await?).right_stream()
    };

    let mut formatter = csv::Formatter::new(is_aggregated);
    let lines = messages.map_ok(move |message| {
        let lines = message
            .tags
            .iter()
            .filter_map(|tag| formatter.lines(tag))
            .collect::<String>();
        Bytes::from(lines)
    });

    let header_row = stream::once(async { Ok(Bytes::from_static(csv::HEADER.as_bytes())) });
    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8"),
        (CONTENT_DISPOSITION, "attachment; filename=\"history.csv\""),
    ];
    Ok((headers, Body::from_stream(header_row.chain(lines))).into_response())
}

/// Responds with a wide table. All queries finish before the response starts, so that an error has
/// its own status.
async fn wide_response(
    history: &History,
    request: &v1::QueryHistoryRequest,
    every_ms: i64,
) -> Result<Response, ApiError> {
    let to_api_error = |error: WideError| {
        ApiError::new(error.code, format!("{}; {}", error.message, error.remedy))
    };

    let now_ms = clock::now().as_millis();
    let to_unix_ms = if request.to_unix_ms == 0 {
        now_ms
    } else {
        request.to_unix_ms.min(now_ms)
    };
    let mut table = WideTable::new(request.from_unix_ms..to_unix_ms, every_ms, WIDE_CELLS_MAX)
        .map_err(to_api_error)?;

    for selectors in wide::queries(&request.selectors) {
        let part = v1::QueryHistoryRequest {
            selectors,
            to_unix_ms,
            ..request.clone()
        };
        let mut messages = history.query(&part).await?;
        while let Some(message) = messages.recv().await.transpose()? {
            run_blocking(|| message.tags.iter().try_for_each(|tag| table.add(tag)))
                .map_err(to_api_error)?;
        }
    }

    let mut chunks = table.into_csv();
    let chunks = std::iter::from_fn(move || run_blocking(|| chunks.next()))
        .map(|chunk| Ok::<Bytes, ApiError>(Bytes::from(chunk)));
    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8"),
        (CONTENT_DISPOSITION, "attachment; filename=\"history.csv\""),
    ];
    Ok((headers, Body::from_stream(stream::iter(chunks))).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct IngestQuery {
    #[serde(default)]
    zone: String,
    dates: Option<DateOrder>,
    time: Option<String>,
    encoding: Option<String>,
    epoch: Option<String>,
    /// A list such as `cryo/magnet/field=Oe,cryo/still/t=mK`.
    #[serde(default)]
    units: String,
    #[serde(default)]
    convert: bool,
    #[serde(default)]
    undeclared: bool,
    #[serde(default)]
    dry_run: bool,
    #[serde(default)]
    keep_existing: bool,
    #[serde(default)]
    replace: bool,
    #[serde(default)]
    actor: String,
    #[serde(default)]
    source: String,
}

fn parse_units(list: &str) -> Result<BTreeMap<TagPath, String>, ApiError> {
    let parse = |pair: &str| {
        let (tag, unit) = pair.split_once('=').filter(|(_, unit)| !unit.is_empty())?;
        Some((TagPath::parse(tag.trim()).ok()?, unit.trim().to_owned()))
    };

    list.split_terminator(',')
        .map(|pair| {
            parse(pair).ok_or_else(|| {
                let message = format!("units: {pair:?} is not like cryo/magnet/field=Oe");
                ApiError::new(ErrorCode::BadRequest, message)
            })
        })
        .collect()
}

/// `POST /api/v1/history`: imports a CSV file with the columns tag, time and value, or with time
/// and one column per tag.
pub(crate) async fn ingest(
    State(state): State<HttpState>,
    parameters: Parameters<IngestQuery>,
    body: RequestBody,
) -> JsonResult<v1::IngestHistoryResponse> {
    let IngestQuery {
        zone,
        dates,
        time,
        encoding,
        epoch,
        units,
        convert,
        undeclared,
        dry_run,
        keep_existing,
        replace,
        actor,
        source,
    } = query(parameters)?;
    if replace && keep_existing {
        let message = "replace and keep_existing exclude each other";
        return Err(ApiError::new(ErrorCode::BadRequest, message).into());
    }
    let _slot = state.services.history.acquire_query_slot()?;

    let site = state
        .services
        .cluster
        .read(|machine| machine.site().clone());
    let zone_name = match zone.as_str() {
        "" => None,
        "site" if site.timezone.is_empty() => Some("UTC"),
        "site" => Some(site.timezone.as_str()),
        name => Some(name),
    };
    let zone = zone_name
        .map(str::parse)
        .transpose()
        .map_err(|reason| ApiError::new(ErrorCode::BadRequest, format!("zone: {reason}")))?;
    let dates = dates.map(|order| match order {
        DateOrder::Day => DayMonthOrder::DayFirst,
        DateOrder::Month => DayMonthOrder::MonthFirst,
        DateOrder::Year => DayMonthOrder::YearFirst,
    });
    let epoch = epoch
        .map(|text| text.parse::<Epoch>())
        .transpose()
        .map_err(|reason| ApiError::new(ErrorCode::BadRequest, format!("epoch: {reason}")))?;
    let format = SamplesFormat {
        epoch,
        units: parse_units(&units)?,
        convert,
        zone,
        dates,
        time: time.into_iter().collect(),
        ..SamplesFormat::new(OptionHints::HTTP)
    };

    let to_api_error = |error: ConfigError| {
        let errors: Vec<String> = error
            .findings
            .iter()
            .filter(|finding| finding.is_error())
            .map(ToString::to_string)
            .collect();
        ApiError::new(error.code, errors.join("\n"))
    };

    let mut bytes = body_bytes(body)?;
    if let Some(name) = encoding {
        let encoding = name.parse::<Encoding>().map_err(|reason| {
            ApiError::new(ErrorCode::BadRequest, format!("encoding: {reason}"))
        })?;
        bytes = Bytes::from(encoding.to_utf8(&bytes, "body").map_err(to_api_error)?);
    }
    let parsed = parse_samples(&bytes, "body", &format, tag_lookup(&site)).map_err(to_api_error)?;
    drop(bytes);

    let tags: Vec<(String, SampleRun)> = parsed
        .tags
        .into_iter()
        .map(|(tag, run)| (tag.to_string(), run))
        .collect();
    let options = v1::IngestHistoryRequest {
        undeclared,
        dry_run,
        keep_existing,
        replace_rollups: replace,
        actor,
        source,
        ..Default::default()
    };

    let mut total = import_file(&state.services, &tags, &options).await?;
    total
        .warnings
        .splice(..0, parsed.warnings.iter().map(ToString::to_string));
    Ok(Json(total))
}

fn parse_query(
    parameters: Vec<(String, String)>,
) -> Result<(v1::QueryHistoryRequest, Format), ApiError> {
    let invalid =
        |problem: String| ApiError::new(ErrorCode::BadRequest, format!("query: {problem}"));
    let now_ms = clock::now().as_millis();
    let mut request = v1::QueryHistoryRequest {
        from_unix_ms: now_ms + FROM_DEFAULT_MS,
        ..Default::default()
    };
    let mut format_name = "json".to_owned();
    let mut every_ms = None::<i64>;

    for (key, value) in parameters {
        let time = || match value.parse::<i64>() {
            Ok(offset_ms) if offset_ms < 0 => Ok(now_ms.saturating_add(offset_ms)),
            Ok(time) => Ok(time),
            Err(_) => Err(invalid(format!(
                "{key}: {value:?} is not a time; use milliseconds since 1970, or -3600000 for an hour ago"
            ))),
        };
        match key.as_str() {
            "selector" => request.selectors.push(value),
            "from" => request.from_unix_ms = time()?,
            "to" => request.to_unix_ms = time()?,
            "points" => {
                request.points_max = value
                    .parse()
                    .map_err(|_| invalid(format!("points: {value:?} is not a number of rows")))?
            }
            "every" => {
                every_ms = Some(value.parse().map_err(|_| {
                    invalid(format!("every: {value:?} is not a number of milliseconds"))
                })?)
            }
            "format" => format_name = value,
            other => {
                return Err(invalid(format!(
                    "{other:?} is not known; the parameters are selector, from, to, points, format, every"
                )));
            }
        }
    }

    if request.selectors.is_empty() {
        return Err(invalid(
            "selector is missing; name a tag, like selector=cryo/chiller-1/outlet_temperature"
                .to_owned(),
        ));
    }

    let format = match (format_name.as_str(), every_ms) {
        ("json", None) => Format::Json,
        ("csv", None) => Format::Csv,
        ("summary", None) => {
            request.summary = true;
            request.points_max = 1;
            Format::Json
        }
        ("wide", Some(every_ms)) if request.points_max == 0 => Format::Wide { every_ms },
        ("json" | "csv" | "summary" | "wide", _) => {
            return Err(invalid(
                "format=wide and every=MS must be given together, without points".to_owned(),
            ));
        }
        (other, _) => {
            return Err(invalid(format!(
                "format: {other:?} is neither csv nor json nor wide nor summary"
            )));
        }
    };

    Ok((request, format))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_pairs(
        parameters: &[(&str, &str)],
    ) -> Result<(v1::QueryHistoryRequest, Format), String> {
        parse_query(
            parameters
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect(),
        )
        .map_err(|error| error.message)
    }

    #[test]
    fn negative_times_are_relative_to_now() {
        let (request, format) = parse_pairs(&[
            ("selector", "a/b/c"),
            ("from", "-60000"),
            ("to", "-1000"),
            ("format", "csv"),
        ])
        .expect("a valid query");
        assert_eq!(
            (request.to_unix_ms - request.from_unix_ms, format),
            (59_000, Format::Csv)
        );
        assert_eq!(
            parse_pairs(&[("selector", "a"), ("from", "5")])
                .expect("a valid query")
                .0
                .from_unix_ms,
            5
        );
    }

    #[tokio::test]
    async fn csv_query_error_is_returned_before_the_response_starts() {
        let tag = |rows: usize| {
            let [time_ms, value] = [(); 2].map(|()| vec![0; 8 * rows]);
            let tag = v1::TagHistory {
                time_ms,
                value,
                quality: vec![1; rows],
                ..Default::default()
            };
            Ok(v1::QueryHistoryResponse {
                tags: vec![tag],
                ..Default::default()
            })
        };
        let respond = |rows: usize, is_refused: bool| {
            csv_response(false, move || async move {
                let (out, messages) = tokio::sync::mpsc::channel(2);
                let second = if is_refused {
                    Err(ApiError::new(ErrorCode::TooLarge, "too many"))
                } else {
                    tag(1)
                };
                [tag(rows), second]
                    .into_iter()
                    .for_each(|message| out.try_send(message).expect("room for two"));
                Ok(messages)
            })
        };
        for rows in [1, BUFFERED_ROWS_MAX + 1] {
            assert_eq!(
                respond(rows, true).await.expect_err("a refusal").code,
                ErrorCode::TooLarge
            );
            let response = respond(rows, false).await.expect("a CSV response");
            assert_eq!(response.status(), 200);
            let text = axum::body::to_bytes(response.into_body(), usize::MAX)
                .await
                .expect("the whole body");
            assert_eq!(String::from_utf8_lossy(&text).lines().count(), 1 + rows + 1);
        }
    }

    #[test]
    fn wide_format_needs_an_interval() {
        let [selector, wide, every] = [("selector", "a"), ("format", "wide"), ("every", "10000")];
        assert_eq!(
            parse_pairs(&[selector, wide, every])
                .expect("a valid query")
                .1,
            Format::Wide { every_ms: 10_000 }
        );
        for pairs in [
            &[selector, wide][..],
            &[selector, every][..],
            &[selector, wide, every, ("points", "5")][..],
        ] {
            assert!(
                parse_pairs(pairs)
                    .expect_err("an incomplete query")
                    .contains("must be given together")
            );
        }
    }

    #[test]
    fn query_errors_name_the_parameter() {
        let cases = [
            (&[][..], "selector is missing"),
            (
                &[("selector", "a"), ("from", "yesterday")],
                "from: \"yesterday\" is not a time",
            ),
        ];
        let more_cases = [
            (
                &[("selector", "a"), ("format", "xls")][..],
                "neither csv nor json",
            ),
            (&[("since", "1")], "\"since\" is not known"),
        ];
        for (parameters, expected) in cases.into_iter().chain(more_cases) {
            let error = parse_pairs(parameters).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }
}
