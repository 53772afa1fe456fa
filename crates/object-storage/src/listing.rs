//! Takes the keys that `object_store` cannot address out of a listing.
//!
//! S3 allows keys such as `a//b`, `a/../b` or `Icon\r`. The library rejects a whole page that has one of them.

use http::Uri;
use object_store::path::Path;

/// The XML elements of an object, its key and its size.
#[derive(Clone, Copy)]
pub(crate) struct Format([&'static str; 3]);

impl Format {
    /// The format of the response, if the request lists objects.
    pub(crate) fn of(uri: &Uri) -> Option<Format> {
        uri.query()?
            .split('&')
            .find_map(|parameter| match parameter {
                "list-type=2" => Some(Format(["Contents", "Key", "Size"])),
                "comp=list" => Some(Format(["Blob", "Name", "Content-Length"])),
                _ => None,
            })
    }

    /// Returns the listing without unusable objects, and their keys. Markers of directories are not reported.
    pub(crate) fn filter(self, listing: &str) -> (String, Vec<String>) {
        let Format([object, key, size]) = self;
        let start_tag = format!("<{object}>");
        let mut kept = String::with_capacity(listing.len());
        let mut unusable = Vec::new();
        for piece in listing.split_inclusive(&format!("</{object}>")) {
            let (before, entry) = piece.split_at(piece.find(&start_tag).unwrap_or(piece.len()));
            kept.push_str(before);

            let escaped = text_of(entry, key).unwrap_or_default();
            let name = quick_xml::escape::unescape(escaped).unwrap_or(escaped.into());
            let is_marker = name.ends_with('/') && text_of(entry, size) == Some("0");
            if Path::parse(&name).is_ok_and(|path| is_marker || path.as_ref() == name) {
                kept.push_str(entry);
            } else if !is_marker {
                unusable.push(name.into_owned());
            }
        }
        (kept, unusable)
    }
}

fn text_of<'a>(xml: &'a str, element: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{element}>"))?;
    Some(rest.split_once('<')?.0)
}

#[cfg(test)]
mod tests {
    use super::Format;

    #[test]
    fn only_unusable_keys_leave_a_listing() {
        let listing = |objects: &[(&str, u8)]| {
            let entry =
                |&(key, size)| format!("<Contents><Key>{key}</Key><Size>{size}</Size></Contents>");
            let entries: Vec<String> = objects.iter().map(entry).collect();
            format!(
                "<List>{}<NextContinuationToken>t</NextContinuationToken></List>",
                entries.concat()
            )
        };
        let format = Format::of(&"/bucket?list-type=2".parse().unwrap()).unwrap();
        let all = [
            ("a//b", 1),
            ("a &amp; b", 1),
            ("Icon&#xD;", 0),
            ("d/", 0),
            ("d//", 0),
            ("e/", 1),
            ("/f", 1),
            ("g/../h", 1),
        ];

        let (kept, unusable) = format.filter(&listing(&all));
        assert_eq!(kept, listing(&[("a &amp; b", 1), ("d/", 0)]));
        assert_eq!(unusable, ["a//b", "Icon\r", "e/", "/f", "g/../h"]);
    }
}
