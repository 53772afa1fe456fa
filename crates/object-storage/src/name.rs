//! Gives objects names that every kind of store accepts.
//!
//! The names of files may have any bytes. [`object_store`] writes each byte beyond ASCII as three characters, so
//! 85 Chinese characters already make a name of 765 bytes. Directories, and S3 servers that store objects as files,
//! take 255 bytes for each part of a name, and S3 takes 1,024 for the whole name.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use md5::{Digest, Md5};
use object_store::path::{Path, PathPart};

/// Longest part of a name. A directory needs two more bytes while it writes the file.
const PART_BYTES_MAX: usize = 253;

/// Longest name below a directory, which leaves 300 bytes for the directory.
const NAME_BYTES_MAX: usize = 724;

/// How many bytes of a long part stay readable.
const START_BYTES: usize = 180;

/// The object for a text such as `12.3/写真.jpg`, in a directory of the store.
///
/// The same text always gives the same object. Parts that are too long keep their start, and a checksum of the
/// whole part takes the place of the rest.
#[must_use]
pub fn object_below(dir: &Path, name: &str) -> Path {
    let parts: Vec<&str> = name.split('/').filter(|part| !part.is_empty()).collect();
    let mut object = dir.clone();
    for part in &parts {
        object = object.join(shortened(part));
    }

    let length = object.as_ref().len() - dir.as_ref().len();
    if length <= NAME_BYTES_MAX {
        return object;
    }
    // A deeply nested path can exceed the limit as a whole. Its first directory stays, to identify the owner.
    let first = parts.first().copied().unwrap_or_default();
    let rest = format!("long-name-{}", checksum(name));
    dir.clone().join(shortened(first)).join(rest)
}

fn shortened(part: &str) -> String {
    let encoded = PathPart::from(part);
    let encoded = encoded.as_ref();
    if encoded.len() <= PART_BYTES_MAX {
        return part.to_owned();
    }

    let mut end = 0;
    for (index, character) in part.char_indices() {
        let next = index + character.len_utf8();
        if PathPart::from(&part[..next]).as_ref().len() > START_BYTES {
            break;
        }
        end = next;
    }
    format!("{}-{}", &part[..end], checksum(part))
}

/// The MD5 digest of a text, in 22 characters.
fn checksum(text: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(Md5::digest(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_names_stay_as_they_are() {
        let dir = Path::from("queue/own");
        for name in ["12.3/a b.jpg", "12.3/写真.jpg", "logs/1.1", "1.1/a/b/c"] {
            let plain = name
                .split('/')
                .fold(dir.clone(), |path, part| path.join(part));
            assert_eq!(object_below(&dir, name), plain, "{name}");
        }
    }

    #[test]
    fn long_names_fit_and_differ() {
        let dir = Path::from("queue");
        for letter in ["a", "ä", "写", "%ff", "😀"] {
            let name = letter.repeat(255 / letter.len());
            let object = object_below(&dir, &format!("1.1/{name}x"));
            let other = object_below(&dir, &format!("1.1/{name}y"));
            assert_ne!(object, other, "{name}");
            for part in object.parts() {
                assert!(part.as_ref().len() <= PART_BYTES_MAX, "{object}");
            }
            let start = format!("queue/1.1/{}", PathPart::from(letter).as_ref());
            assert!(object.as_ref().starts_with(&start), "{object}");
        }
    }

    #[test]
    fn deeply_nested_paths_get_short_distinct_names() {
        let name = format!("1.1{}", "/folder".repeat(500));
        let object = object_below(&Path::from("queue"), &name);
        assert!(object.as_ref().len() < 300, "{object}");
        assert!(object.as_ref().starts_with("queue/1.1/"), "{object}");
        let other = object_below(&Path::from("queue"), &format!("{name}/a"));
        assert_ne!(object, other);
    }
}
