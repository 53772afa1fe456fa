//! Keys of records: a letter for the kind, then what orders them.

use std::num::TryFromIntError;
use std::str::Utf8Error;

use timestamps::WallMs;

use crate::id::{ItemId, RunName};
use crate::item::{Item, Part, State};
use crate::notify::EventNumber;

/// The summary: what the queue knows besides its items.
pub const SUMMARY_KEY: &[u8] = b"s";

/// The shapes that the pipeline has had.
pub(super) const SHAPES: &[u8] = b"l";

/// The commands and routes that the stages have had.
pub(super) const HISTORY: &[u8] = b"h";

/// Identifies a stage in the records. Unlike its position in the pipeline, the number never changes.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct StageNumber(u16);

impl StageNumber {
    /// All numbers, in the order in which stages get them.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        (0..=u16::MAX).map(Self)
    }

    /// The number of the stage at this index of the summary.
    pub(super) fn at(index: usize) -> Result<Self, TryFromIntError> {
        u16::try_from(index).map(Self)
    }

    pub(super) fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// An item.
pub(super) fn item(id: &ItemId) -> Vec<u8> {
    text(b'i', id)
}

/// Whether a record with this key is an item.
pub fn is_item(key: &[u8]) -> bool {
    key.first() == Some(&b'i')
}

/// Kind of the records of [`remembered`].
pub(super) const REMEMBERED: u8 = b'o';

/// A submitted item that was removed, but must not be processed twice.
pub(super) fn remembered(id: &ItemId) -> Vec<u8> {
    text(REMEMBERED, id)
}

/// Kind of the records of [`publication`].
pub(super) const PUBLICATION: u8 = b'w';

/// The last publication at a path.
pub(super) fn publication(directory: &str, name: &str) -> Vec<u8> {
    let directory = directory.trim_end_matches('/');
    text(PUBLICATION, &format!("{directory}/{name}"))
}

/// Kind of the records of [`output_path`].
pub(super) const OUTPUT_PATH: u8 = b'd';

/// A path to which a stage has published. The record has the time from which its retention counts.
pub(super) fn output_path(directory: &str, name: &str) -> Vec<u8> {
    let directory = directory.trim_end_matches('/');
    text(OUTPUT_PATH, &format!("{directory}/{name}"))
}

/// Kind of the records of [`voided_input`] and [`voided_series`].
pub(super) const VOIDED: u8 = b'a';

/// When the results for the other versions of an input became void.
pub(super) fn voided_input(input: &str) -> Vec<u8> {
    text(VOIDED, &format!("i{input}"))
}

/// When the results of a series of submissions became void.
pub(super) fn voided_series(series: &str) -> Vec<u8> {
    text(VOIDED, &format!("s{series}"))
}

/// Kind of the records of [`output`].
pub(super) const OUTPUT: u8 = b'u';

/// A file that an input or a series of submissions has published.
pub(super) fn output(owner: &str, directory: &str, name: &str) -> Vec<u8> {
    let directory = directory.trim_end_matches('/');
    text(OUTPUT, &format!("{owner}\0{directory}/{name}"))
}

/// All files that an input or a series of submissions has published.
pub(super) fn outputs(owner: &str) -> [Vec<u8>; 2] {
    let from = text(OUTPUT, &format!("{owner}\0"));
    [from.clone(), after(from)]
}

/// Kind of the records of [`slot`].
pub(super) const SLOT: u8 = b'v';

/// The current version of an input. The record has the id of its item.
pub(super) fn slot(slot: &str) -> Vec<u8> {
    text(SLOT, slot)
}

/// The item that was last submitted from a file, object or table. The record has its id, and expires like a slot.
pub(super) fn source(source: &str) -> Vec<u8> {
    text(SLOT, &format!("\0{source}"))
}

/// Kind of the records of [`event`].
pub(super) const EVENT: u8 = b'n';

/// An event that was not delivered yet.
pub(super) fn event(number: EventNumber) -> Vec<u8> {
    [&[EVENT][..], &number.0.to_be_bytes()].concat()
}

/// The number of an event, from its key.
pub(super) fn event_number(key: &[u8]) -> EventNumber {
    EventNumber(key.get(1..).map_or(0, read_number))
}

/// Reads a big-endian number from a key or a value. Returns 0 unless there are exactly 8 bytes.
pub(super) fn read_number(bytes: &[u8]) -> u64 {
    bytes.try_into().map_or(0, u64::from_be_bytes)
}

/// Reads the id of an item from a value.
pub(super) fn read_id(bytes: &[u8]) -> Result<ItemId, Utf8Error> {
    str::from_utf8(bytes).map(ItemId::from)
}

/// Reads a time from a value.
pub(super) fn read_time(bytes: &[u8]) -> WallMs {
    WallMs::new(read_number(bytes))
}

/// A submission.
pub(super) fn run(name: &RunName) -> Vec<u8> {
    text(b'r', name)
}

/// The name of a submission, from its key.
pub(super) fn run_name(key: &[u8]) -> RunName {
    String::from_utf8_lossy(&key[1..]).as_ref().into()
}

/// All keys of a kind.
pub(super) fn all(kind: u8) -> [Vec<u8>; 2] {
    [vec![kind], vec![kind + 1]]
}

/// Where an item is in the index; the record has its id.
pub(super) fn index(stage: StageNumber, item: &Item) -> Vec<u8> {
    let key = if item.state == State::Held {
        item.key.as_str()
    } else {
        ""
    };
    let mut bytes = place(stage, item.state, key);
    bytes.extend(item.order.to_be_bytes());
    bytes.extend(item.number.to_be_bytes());
    bytes
}

/// The position of an item among those in the same state, from its key in the index.
pub(super) fn order(index: &[u8]) -> u64 {
    let start = index.len().checked_sub(16);
    start.map_or(0, |start| read_number(&index[start..start + 8]))
}

/// The items of a stage in a state, those with this key if they are held.
pub(super) fn items_in_state(stage: StageNumber, state: State, key: &str) -> [Vec<u8>; 2] {
    let from = place(stage, state, key);
    let mut to = from.clone();
    to.extend([0xff; 17]);
    [from, to]
}

/// All items of a stage in a state, whatever their keys.
pub(super) fn all_items_in_state(stage: StageNumber, state: State) -> [Vec<u8>; 2] {
    let from = begin(b'x', stage, &[state as u8]);
    let to = begin(b'x', stage, &[state as u8 + 1]);
    [from, to]
}

fn place(stage: StageNumber, state: State, key: &str) -> Vec<u8> {
    let rest = [&[state as u8], key.as_bytes(), &[0]].concat();
    begin(b'x', stage, &rest)
}

/// Number of unfinished items with this key that count towards the stage's `concurrency`.
pub(super) fn busy(stage: StageNumber, key: &str) -> Vec<u8> {
    begin(b'k', stage, key.as_bytes())
}

/// The last turn that an item with this key and priority got.
pub(super) fn flow(stage: StageNumber, key: &str, priority: u64) -> Vec<u8> {
    begin(b'f', stage, format!("{priority}{key}").as_bytes())
}

/// Key of the group in which a stage collects parts. `scope` is the submitted item or the submission.
pub(super) fn group(stage: StageNumber, scope: &str) -> Vec<u8> {
    begin(b'g', stage, scope.as_bytes())
}

/// The submitted item or the submission, from the key of a group or of one of its parts.
pub(super) fn scope_of_group(key: &[u8]) -> String {
    let text = String::from_utf8_lossy(key.get(3..).unwrap_or_default());
    text.split('\0').next().unwrap_or_default().to_owned()
}

/// The number of the stage, from the key of a group.
pub(super) fn stage_of_group(key: &[u8]) -> StageNumber {
    StageNumber(u16::from_be_bytes([key[1], key[2]]))
}

/// A part that waits in a group for the others. The record has its files, and the key says where they
/// came from. Keys of earlier versions end after the id.
pub(super) fn part(stage: StageNumber, scope: &str, item: &Item) -> Vec<u8> {
    part_of(stage, scope, [&item.id, &item.place, &item.root])
}

/// Puts back a part that was taken out of its group.
pub(super) fn part_again(stage: StageNumber, scope: &str, part: &Part) -> Vec<u8> {
    part_of(stage, scope, [&part.id, &part.place, &part.root])
}

fn part_of(stage: StageNumber, scope: &str, [id, place, root]: [&str; 3]) -> Vec<u8> {
    let root = if root == scope { "" } else { root };
    let rest = format!("{scope}\0{id}\0{place}\0{root}");
    begin(b'p', stage, rest.as_bytes())
}

/// The key of a part without its kind and its stage. It says where the files of the part came from.
pub(super) struct PartKey {
    text: Box<str>,
    scope_bytes: usize,
}

impl PartKey {
    pub(super) fn read(key: &[u8], scope: &str) -> Self {
        Self {
            text: String::from_utf8_lossy(key.get(3..).unwrap_or_default()).into(),
            scope_bytes: scope.len(),
        }
    }

    pub(super) fn in_stage(&self, stage: StageNumber) -> Vec<u8> {
        begin(b'p', stage, self.text.as_bytes())
    }

    /// The root, the place and the id of the part.
    pub(super) fn fields(&self) -> [&str; 3] {
        let (scope, rest) = self
            .text
            .split_at_checked(self.scope_bytes)
            .unwrap_or_default();
        let mut fields = rest.split('\0').skip(1);
        let id = fields.next().unwrap_or_default();
        let place = fields.next().unwrap_or_default();
        let root = match fields.next() {
            Some("") => scope,
            Some(root) => root,
            None => id.split('>').next().unwrap_or_default(),
        };
        [root, place, id]
    }

    pub(super) fn root(&self) -> &str {
        let [root, ..] = self.fields();
        root
    }

    /// The part, which has this number of files.
    pub(super) fn to_part(&self, files: usize) -> Part {
        let [root, place, id] = self.fields();
        Part {
            id: id.into(),
            root: root.into(),
            place: place.into(),
            files,
        }
    }
}

/// All parts that a stage has collected.
pub(super) fn all_parts(stage: StageNumber) -> [Vec<u8>; 2] {
    let end = [&[b'p'][..], &(u32::from(stage.0) + 1).to_be_bytes()[2..]].concat();
    [begin(b'p', stage, &[]), end]
}

/// All parts of a group.
pub(super) fn parts(stage: StageNumber, scope: &str) -> [Vec<u8>; 2] {
    [
        begin(b'p', stage, format!("{scope}\0").as_bytes()),
        begin(b'p', stage, format!("{scope}\u{1}").as_bytes()),
    ]
}

/// The parts of a group whose ids begin with a text.
pub(super) fn parts_below(stage: StageNumber, scope: &str, prefix: &str) -> [Vec<u8>; 2] {
    let from = begin(b'p', stage, format!("{scope}\0{prefix}").as_bytes());
    [from.clone(), after(from)]
}

/// All items whose ids begin with a text.
pub(super) fn items_below(prefix: &str) -> [Vec<u8>; 2] {
    let from = text(b'i', prefix);
    [from.clone(), after(from)]
}

/// The end of all keys that begin with a text. Text has no byte 255, so the last byte can be increased.
fn after(mut prefix: Vec<u8>) -> Vec<u8> {
    if let Some(last) = prefix.last_mut() {
        *last += 1;
    }
    prefix
}

fn text(kind: u8, text: &str) -> Vec<u8> {
    [&[kind], text.as_bytes()].concat()
}

fn begin(kind: u8, stage: StageNumber, rest: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(24 + rest.len());
    bytes.push(kind);
    bytes.extend(stage.0.to_be_bytes());
    bytes.extend(rest);
    bytes
}
