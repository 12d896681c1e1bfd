//! Determines the type of a drawing's image from its bytes, and chooses its file name.
//!
//! Images are not sanitized. A node delivers them only as data in JSON, and the web UI shows them
//! only in `<img>`, where no script runs.

use labkeeper_model::Name;
use labkeeper_model::foreign_name::name_from_text;

/// The message for bytes that [`ImageType::of`] does not recognize. It follows the file's name.
pub const UNKNOWN_TYPE: &str =
    "is not a PNG, a JPEG, or an SVG in UTF-8 with xmlns=\"http://www.w3.org/2000/svg\"";

/// Maximum length of a generated file name without its extension. It leaves room for a suffix
/// within the 64 bytes of a name.
const STEM_LEN_MAX: usize = 48;

/// A supported type of image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageType {
    Svg,
    Png,
    Jpeg,
}

impl ImageType {
    /// Recognizes an image by its first bytes.
    pub fn of(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [0x89, b'P', b'N', b'G', 0x0D, 0x0A, 0x1A, 0x0A, ..] => Some(Self::Png),
            [0xFF, 0xD8, 0xFF, ..] => Some(Self::Jpeg),
            _ => is_svg(&String::from_utf8_lossy(bytes)).then_some(Self::Svg),
        }
    }

    pub const fn media_type(self) -> &'static str {
        match self {
            Self::Svg => "image/svg+xml",
            Self::Png => "image/png",
            Self::Jpeg => "image/jpeg",
        }
    }

    /// Turns the name of an uploaded file into a valid file name. A name that is valid already is
    /// returned unchanged.
    pub fn file_name(self, uploaded: &str) -> String {
        if is_file_name(uploaded) {
            return uploaded.to_owned();
        }

        let stem = uploaded.rsplit_once('.').map_or(uploaded, |(stem, _)| stem);
        let mut stem = name_from_text(stem, "-");
        if stem.is_empty() {
            stem.push_str("image");
        }
        stem.truncate(STEM_LEN_MAX);

        let extension = match self {
            Self::Svg => "svg",
            Self::Png => "png",
            Self::Jpeg => "jpg",
        };
        format!("{stem}.{extension}")
    }
}

/// Checks whether a text is the name of an image file, without a directory.
pub fn is_file_name(text: &str) -> bool {
    let extension = text.rsplit_once('.').map_or("", |(_, extension)| extension);
    Name::new(text).is_ok()
        && ["svg", "png", "jpg", "jpeg"]
            .iter()
            .any(|known| extension.eq_ignore_ascii_case(known))
}

/// Checks whether the first element of an XML text is `svg`. Browsers show it as an image only if
/// it declares the SVG namespace.
fn is_svg(text: &str) -> bool {
    let mut rest = text.trim_start_matches('\u{feff}').trim_start();
    while rest.starts_with("<?") || rest.starts_with("<!") {
        let start = if rest.starts_with("<!--") {
            rest.find("-->")
        } else {
            Some(1)
        };
        let Some(next) = start.and_then(|start| Some(start + rest[start..].find('<')?)) else {
            return false;
        };
        rest = &rest[next..];
    }

    rest.starts_with("<svg") && text.contains("http://www.w3.org/2000/svg")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn type_is_determined_from_the_bytes() {
        let svg = "<svg xmlns=\"http://www.w3.org/2000/svg\"/>";
        let prolog = "\u{feff}<?xml version=\"1.0\"?>\n<!-- <b>editor</b> -->\n<!DOCTYPE svg [<!ENTITY a \"b\">]>\n";
        assert_eq!(
            ImageType::of(format!("{prolog}{svg}").as_bytes()),
            Some(ImageType::Svg)
        );
        assert_eq!(ImageType::of(b"\x89PNG\r\n\x1a\n"), Some(ImageType::Png));
        assert_eq!(ImageType::of(b"\xFF\xD8\xFF\xE0"), Some(ImageType::Jpeg));
        for other in [
            format!("<html>{svg}</html>"),
            format!("<!-- {svg}"),
            "<svg/>".into(),
            "GIF89a".into(),
            "<!".into(),
            String::new(),
        ] {
            assert_eq!(ImageType::of(other.as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn uploaded_names_become_file_names() {
        let names = ["Stand_2.SVG", "../My Stand (1).svg", "図.svg", "notes.toml"]
            .map(|name| ImageType::Svg.file_name(name));
        assert_eq!(
            names,
            ["Stand_2.SVG", "my-stand-1.svg", "image.svg", "notes.svg"]
        );
        assert_eq!(ImageType::Png.file_name("Kühler.png"), "kuehler.png");
        assert!(is_file_name(&ImageType::Png.file_name(&"long ".repeat(50))));
    }
}
