//! Content negotiation by the `Accept` header (RFC 9110, 12.5.1).

use axum::http::{HeaderMap, header};

/// Returns the index of the media type that the client prefers. Returns the first one if the client
/// sends no preference or accepts none, and the earliest one on a tie.
pub(super) fn preferred(headers: &HeaderMap, media_types: &[&str]) -> usize {
    let accept: Vec<&str> = headers
        .get_all(header::ACCEPT)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .collect();
    let accept = accept.join(",");

    let mut best = (0, 0.0);
    for (index, media_type) in media_types.iter().enumerate() {
        let quality = quality(&accept, media_type);
        if quality > best.1 {
            best = (index, quality);
        }
    }

    best.0
}

/// Returns the client's quality value for a media type, from 0 to 1. The most specific matching
/// range decides.
fn quality(accept: &str, media_type: &str) -> f32 {
    let main_type = media_type.split('/').next().unwrap_or_default();
    let specificity = |range: &str| match range.split_once('/') {
        _ if range.eq_ignore_ascii_case(media_type) => 3,
        Some((range_type, "*")) if range_type.eq_ignore_ascii_case(main_type) => 2,
        Some(("*", "*")) => 1,
        _ => 0,
    };

    let ranges = accept.split(',').map(|entry| {
        let mut parts = entry.split(';').map(str::trim);
        let range = parts.next().unwrap_or_default();
        let quality = parts
            .filter_map(|part| part.split_once('='))
            .find(|(name, _)| name.trim().eq_ignore_ascii_case("q"));
        (
            specificity(range),
            quality.map_or(1.0, |(_, quality)| quality.trim().parse().unwrap_or(0.0)),
        )
    });

    ranges
        .filter(|(specificity, _)| *specificity > 0)
        .max_by_key(|(specificity, _)| *specificity)
        .map_or(0.0, |(_, quality)| quality)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEDIA_TYPES: [&str; 2] = ["text/plain", "application/openmetrics-text"];

    fn preferred_of(accept: &str) -> usize {
        preferred(
            &HeaderMap::from_iter([(header::ACCEPT, accept.parse().expect("a header"))]),
            &MEDIA_TYPES,
        )
    }

    #[test]
    fn first_media_type_is_the_default() {
        assert_eq!(preferred(&HeaderMap::new(), &MEDIA_TYPES), 0);
        for accept in [
            "*/*",
            "text/*",
            "text/plain",
            "image/png",
            "application/openmetrics-text;q=0",
            "",
            ";;q=,",
        ] {
            assert_eq!(preferred_of(accept), 0, "{accept}");
        }
    }

    #[test]
    fn highest_quality_wins_and_specific_ranges_override_wildcards() {
        // The header that Prometheus sends.
        let scraper = "application/openmetrics-text;version=1.0.0;q=0.5,application/openmetrics-text;version=0.0.1;q=0.4,text/plain;version=0.0.4;q=0.3,*/*;q=0.2";
        for accept in [
            scraper,
            "application/openmetrics-text",
            "APPLICATION/OpenMetrics-Text; Q=0.1",
            "*/*, text/plain;q=0.5",
        ] {
            assert_eq!(preferred_of(accept), 1, "{accept}");
        }
    }
}
