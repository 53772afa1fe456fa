//! Entry points for fuzz targets: decoding any bytes must not panic, and encoding the result must
//! give the same bytes. Only used by tests.

use crate::bootstrap::Hello;
use crate::codec::Writer;
use crate::election::Table;
use crate::wire;

/// Decodes a frame from another member.
pub fn peer_frame(bytes: &[u8]) {
    if let Ok(frame) = wire::decode(bytes) {
        let mut writer = Writer::default();
        wire::encode(&frame, &mut writer);
        assert_eq!(writer.bytes, bytes, "{frame:?}");
    }
}

/// Decodes a hello.
pub fn hello(bytes: &[u8]) {
    if let Ok(hello) = Hello::from_bytes(bytes) {
        assert_eq!(hello.to_bytes(), bytes, "{hello:?}");
    }
}

/// Decodes the commands of a log entry.
pub fn proposals(bytes: &[u8]) {
    if let Ok(proposals) = wire::decode_proposals(bytes) {
        let mut writer = Writer::default();
        wire::encode_proposals(&proposals, &mut writer);
        assert_eq!(writer.bytes, bytes, "{proposals:?}");
    }
}

/// Decodes the table of a snapshot. The elections of a fuzzed table may be in another order.
pub fn table(bytes: &[u8]) {
    if let Ok(table) = Table::from_bytes(bytes) {
        assert_eq!(Table::from_bytes(&table.to_bytes()), Ok(table));
    }
}
