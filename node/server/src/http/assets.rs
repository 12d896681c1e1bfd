//! Serves the web UI's files, which are embedded in the binary.

use axum::Extension;
use axum::body::Body;
use axum::http::{HeaderValue, Method, Response, StatusCode, Uri, header};
use axum::response::{IntoResponse, Redirect};

/// The `connect-src` of a site without authentication. The web UI may connect to any node,
/// including one that joins while it is open. Each node checks the origin itself.
const ANY_NODE: &str = " http: https: ws: wss:";

/// A file of the web UI.
#[derive(Clone, Copy, Debug)]
pub struct UiFile {
    /// The content.
    pub bytes: &'static [u8],
    /// The value of the `Content-Type` header.
    pub content_type: &'static str,
    /// Whether a browser may cache the file forever.
    pub is_immutable: bool,
}

/// Finds a file by its path. The node passes this in, so that a change to the web UI does not
/// recompile this crate.
pub type FindUiFile = fn(&str) -> Option<UiFile>;

/// Builds the Content-Security-Policy. It allows only our own code and data, connections to the
/// page's origin and to `sources`, and no framing.
pub(super) fn content_security_policy(sources: &str) -> HeaderValue {
    let policy = format!(
        "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self' data:; connect-src 'self'{sources}; \
         frame-ancestors 'none'; base-uri 'none'; form-action 'self'; require-trusted-types-for 'script'"
    );
    policy
        .try_into()
        .unwrap_or(HeaderValue::from_static("default-src 'none'"))
}

/// Like [`serve`], for the read-only port. Returns 404 instead of the web UI for the API routes
/// that this port lacks.
pub(super) async fn serve_read_only(
    find: Extension<FindUiFile>,
    method: Method,
    uri: Uri,
) -> Response<Body> {
    if ["/api/", "/metrics", "/readyz"]
        .iter()
        .any(|route| uri.path().starts_with(route))
    {
        return text_response(
            StatusCode::NOT_FOUND,
            "the read-only view has no such route\n",
        );
    }

    serve(find, method, uri).await
}

/// Serves a file. For any other path without a dot, serves the index page, so that the web UI's own
/// URLs can be opened directly.
pub(super) async fn serve(
    Extension(find): Extension<FindUiFile>,
    method: Method,
    uri: Uri,
) -> Response<Body> {
    if method != Method::GET && method != Method::HEAD {
        return text_response(
            StatusCode::METHOD_NOT_ALLOWED,
            "only GET is allowed here; the API is under /api/v1\n",
        );
    }

    if let Some(location) = screen_location(&uri) {
        return Redirect::temporary(&location).into_response();
    }

    let path = uri.path().trim_start_matches('/');
    let Some(asset) = find(path).or_else(|| find("index.html").filter(|_| !path.contains('.')))
    else {
        return text_response(StatusCode::NOT_FOUND, "no such file\n");
    };

    let caching = if asset.is_immutable {
        "public, max-age=31536000, immutable"
    } else {
        "no-cache"
    };
    browser_response(Body::from(asset.bytes), asset.content_type, caching)
}

/// Returns the redirect target for `/screens/NAME`. The web UI must load one level below its base,
/// because it finds its files and the API with relative URLs. It restores the original URL in the
/// address bar. The target is relative, so it works under any path of a proxy.
fn screen_location(uri: &Uri) -> Option<String> {
    let name = uri
        .path()
        .strip_prefix("/screens/")
        .filter(|name| !name.contains(['/', '&']))?;
    let query = uri
        .query()
        .map(|query| format!("&{query}"))
        .unwrap_or_default();
    Some(format!("../screens?screen={name}{query}")).filter(|location| location.is_ascii())
}

/// Builds a response for a browser, with caching and security headers.
pub(super) fn browser_response(
    body: Body,
    content_type: &'static str,
    caching: &'static str,
) -> Response<Body> {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static(caching));
    headers.insert(
        header::CONTENT_SECURITY_POLICY,
        content_security_policy(ANY_NODE),
    );
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    response
}

fn text_response(status: StatusCode, text: &'static str) -> Response<Body> {
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    response.headers_mut().insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("text/plain; charset=utf-8"),
    );
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_url_of_a_screen_is_redirected() {
        let location = |uri: &'static str| screen_location(&Uri::from_static(uri));
        assert_eq!(
            location("/screens/stand-1.b").as_deref(),
            Some("../screens?screen=stand-1.b")
        );
        assert_eq!(
            location("/screens/stand?kiosk=1").as_deref(),
            Some("../screens?screen=stand&kiosk=1")
        );
        assert_eq!(location("/screens"), None);
        assert_eq!(location("/screens/a/b"), None);
        assert_eq!(location("/tags"), None);
    }
}
