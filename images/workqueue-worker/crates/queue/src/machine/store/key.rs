//! Keys of records: a letter for the kind, then what orders them.

use std::num::TryFromIntError;
use std::str::Utf8Error;

use anyhow::Result;
use timestamps::WallMs;

use crate::id::{self, ItemId, Series, SubmissionName};
use crate::item::{Item, Part, State};
use crate::machine::message::OutputPath;
use crate::notify::EventNumber;

/// The summary: what the queue knows besides its items.
pub const SUMMARY_KEY: &[u8] = b"s";

/// The shapes that the pipeline has had.
pub(crate) const SHAPES: &[u8] = b"l";

/// The commands and routes that the stages have had.
pub(crate) const HISTORY: &[u8] = b"h";

/// Identifies a stage in the records. Unlike its position in the pipeline, the number never changes.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct StageNumber(u16);

impl StageNumber {
    /// All numbers, in the order in which stages get them.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..=u16::MAX).map(Self)
    }

    /// The number of the stage at this index of the summary.
    pub(crate) fn at(index: usize) -> Result<Self, TryFromIntError> {
        u16::try_from(index).map(Self)
    }

    pub(crate) fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// Kind of the records of [`item`].
pub(crate) const ITEM: u8 = b'i';

/// An item.
pub(crate) fn item(id: &ItemId) -> Vec<u8> {
    text(ITEM, id)
}

/// Whether a record with this key is an item.
pub fn is_item(key: &[u8]) -> bool {
    key.first() == Some(&ITEM)
}

/// Kind of the records of [`remembered`].
pub(crate) const REMEMBERED: u8 = b'o';

/// A submitted item that was removed, but must not be processed twice.
pub(crate) fn remembered(id: &ItemId) -> Vec<u8> {
    text(REMEMBERED, id)
}

/// The summary of the results of a [`remembered`] item. Older binaries have not stored this.
pub(crate) fn remembered_results(id: &ItemId) -> Vec<u8> {
    text(b'b', id)
}

/// Kind of the records of [`own_output`].
pub(crate) const OWN_OUTPUT: u8 = b'y';

/// A file that one version of an input has published.
pub(crate) fn own_output(version: &ItemId, directory: &str, name: &str) -> Vec<u8> {
    let directory = directory.trim_end_matches('/');
    text(OWN_OUTPUT, &format!("{version}\0{directory}\0{name}"))
}

/// All files that one version of an input has published.
pub(crate) fn own_outputs(version: &ItemId) -> [Vec<u8>; 2] {
    let from = text(OWN_OUTPUT, &format!("{version}\0"));
    [from.clone(), after(from)]
}

/// The version and the path, from a key of [`own_output`].
pub(crate) fn read_own_output(key: &[u8]) -> (ItemId, OutputPath) {
    let text = String::from_utf8_lossy(&key[1..]);
    let mut fields = text.splitn(3, '\0');
    let mut next = || fields.next().unwrap_or_default();
    let version = next().into();
    let path = OutputPath {
        directory: next().to_owned(),
        name: next().to_owned(),
    };
    (version, path)
}

/// Kind of the records of [`publication`].
pub(crate) const PUBLICATION: u8 = b'w';

/// The last publication at a path.
pub(crate) fn publication(directory: &str, name: &str) -> Vec<u8> {
    let directory = directory.trim_end_matches('/');
    text(PUBLICATION, &format!("{directory}/{name}"))
}

/// Kind of the records of [`output_path`].
pub(crate) const OUTPUT_PATH: u8 = b'd';

/// A path to which a stage has published. The record has the time from which its retention counts, and the content.
pub(crate) fn output_path(directory: &str, name: &str) -> Vec<u8> {
    let directory = directory.trim_end_matches('/');
    text(OUTPUT_PATH, &format!("{directory}/{name}"))
}

/// Kind of the records of [`invalidated_input`] and [`invalidated_series`].
pub(crate) const INVALIDATION: u8 = b'a';

/// When the results for the other versions of an input were invalidated.
pub(crate) fn invalidated_input(input: &str) -> Vec<u8> {
    text(INVALIDATION, &format!("i{input}"))
}

/// When the results of a series of submissions were invalidated.
pub(crate) fn invalidated_series(series: &Series) -> Vec<u8> {
    text(INVALIDATION, &format!("s{series}"))
}

/// Identifies the results that replace each other, so that a later one can make the files of an earlier one obsolete.
#[derive(Debug, Eq, PartialEq)]
pub(crate) enum Owner {
    /// All versions of one input.
    Input { name: String, source: String },
    /// The `reduce` stages of all submissions of a series, and the stages after them.
    Series(Series),
}

impl Owner {
    /// The input from which an item came.
    pub(crate) fn input_of(item: &Item) -> Self {
        let source = item.origin.as_ref().map_or("", |origin| &origin.source);
        Self::Input {
            name: id::name_before_hash(&item.root).to_owned(),
            source: source.to_owned(),
        }
    }

    /// The stored form, in which a series looks like an input without a name.
    fn prefix(&self) -> String {
        match self {
            Self::Input { name, source } => format!("{name}\n{source}\0"),
            Self::Series(series) => format!("\n{series}\0"),
        }
    }
}

/// Kind of the records of [`output`].
pub(crate) const OUTPUT: u8 = b'u';

/// A file that an input or a series of submissions has published.
pub(crate) fn output(owner: &Owner, directory: &str, name: &str) -> Vec<u8> {
    let directory = directory.trim_end_matches('/');
    text(OUTPUT, &format!("{}{directory}/{name}", owner.prefix()))
}

/// All files that an input or a series of submissions has published.
pub(crate) fn outputs(owner: &Owner) -> [Vec<u8>; 2] {
    let from = text(OUTPUT, &owner.prefix());
    [from.clone(), after(from)]
}

/// Kind of the records of [`slot`].
pub(crate) const SLOT: u8 = b'v';

/// The current version of an input. The record has the id of its item.
pub(crate) fn slot(slot: &str) -> Vec<u8> {
    text(SLOT, slot)
}

/// The item that was last submitted from a file, object or table. The record has its id, and expires like a slot.
pub(crate) fn source(source: &str) -> Vec<u8> {
    text(SLOT, &format!("\0{source}"))
}

/// Kind of the records of [`latest_version`] and [`superseded`]. Each has the id of an item.
pub(crate) const VERSION_ORDER: u8 = b'c';

/// The version that was last submitted for the input with this hash.
pub(crate) fn latest_version(input: u64) -> Vec<u8> {
    text(VERSION_ORDER, &format!("l{input:016x}"))
}

/// Exists while a submitted item is not the latest version of its input.
pub(crate) fn superseded(id: &ItemId) -> Vec<u8> {
    text(VERSION_ORDER, &format!("s{id}"))
}

/// Kind of the records of [`expired_source`].
pub(crate) const EXPIRED_SOURCE: u8 = b'e';

/// The submissions that have outlived their items from a file, object or table.
pub(crate) fn expired_source(source: &str) -> Vec<u8> {
    text(EXPIRED_SOURCE, source)
}

/// Kind of the records of [`event`].
pub(crate) const EVENT: u8 = b'n';

/// An event that was not delivered yet.
pub(crate) fn event(number: EventNumber) -> Vec<u8> {
    [&[EVENT][..], &number.0.to_be_bytes()].concat()
}

/// The number of an event, from its key.
pub(crate) fn event_number(key: &[u8]) -> EventNumber {
    EventNumber(key.get(1..).map_or(0, read_number))
}

/// Reads a big-endian number from a key or a value. Returns 0 unless there are exactly 8 bytes.
pub(crate) fn read_number(bytes: &[u8]) -> u64 {
    bytes.try_into().map_or(0, u64::from_be_bytes)
}

/// Reads the id of an item from a value.
pub(crate) fn read_id(bytes: &[u8]) -> Result<ItemId, Utf8Error> {
    str::from_utf8(bytes).map(ItemId::from)
}

/// Reads a time from a value.
pub(crate) fn read_time(bytes: &[u8]) -> WallMs {
    WallMs::new(read_number(bytes))
}

/// Kind of the records of [`submission`].
pub(crate) const SUBMISSION: u8 = b'r';

/// A submission.
pub(crate) fn submission(name: &SubmissionName) -> Vec<u8> {
    text(SUBMISSION, name)
}

/// The name of a submission, from its key.
pub(crate) fn submission_name(key: &[u8]) -> SubmissionName {
    String::from_utf8_lossy(&key[1..]).as_ref().into()
}

/// All keys of a kind.
pub(crate) fn all(kind: u8) -> [Vec<u8>; 2] {
    [vec![kind], vec![kind + 1]]
}

/// Kind of the records of [`index`].
pub(crate) const INDEX: u8 = b'x';

/// Where an item is in the index; the record has its id.
pub(crate) fn index(stage: StageNumber, item: &Item) -> Vec<u8> {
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
pub(crate) fn order(index: &[u8]) -> u64 {
    let start = index.len().checked_sub(16);
    start.map_or(0, |start| read_number(&index[start..start + 8]))
}

/// The items of a stage in a state, those with this key if they are held.
pub(crate) fn items_in_state(stage: StageNumber, state: State, key: &str) -> [Vec<u8>; 2] {
    let from = place(stage, state, key);
    let mut to = from.clone();
    to.extend([0xff; 17]);
    [from, to]
}

/// All items of a stage in a state, whatever their keys.
pub(crate) fn all_items_in_state(stage: StageNumber, state: State) -> [Vec<u8>; 2] {
    let from = begin(INDEX, stage, &[state as u8]);
    let to = begin(INDEX, stage, &[state as u8 + 1]);
    [from, to]
}

fn place(stage: StageNumber, state: State, key: &str) -> Vec<u8> {
    let rest = [&[state as u8], key.as_bytes(), &[0]].concat();
    begin(INDEX, stage, &rest)
}

/// Number of unfinished items with this key that count towards the stage's `concurrency`.
pub(crate) fn busy(stage: StageNumber, key: &str) -> Vec<u8> {
    begin(b'k', stage, key.as_bytes())
}

/// Kind of the records of [`flow`].
pub(crate) const FLOW: u8 = b'f';

/// The last turn that an item with this key and priority got.
pub(crate) fn flow(stage: StageNumber, key: &str, priority: u64) -> Vec<u8> {
    begin(FLOW, stage, format!("{priority}{key}").as_bytes())
}

/// Kind of the records of [`group`].
pub(crate) const GROUP: u8 = b'g';

/// Key of the group in which a stage collects parts. `scope` is the submitted item or the submission.
pub(crate) fn group(stage: StageNumber, scope: &str) -> Vec<u8> {
    begin(GROUP, stage, scope.as_bytes())
}

/// The submitted item or the submission, from the key of a group or of one of its parts.
pub(crate) fn scope_of_group(key: &[u8]) -> String {
    let text = String::from_utf8_lossy(key.get(3..).unwrap_or_default());
    text.split('\0').next().unwrap_or_default().to_owned()
}

/// The number of the stage, from the key of a group.
pub(crate) fn stage_of_group(key: &[u8]) -> StageNumber {
    StageNumber(u16::from_be_bytes([key[1], key[2]]))
}

/// Kind of the records of [`part`].
pub(crate) const PART: u8 = b'p';

/// A part that waits in a group for the others. The record has its files, and the key says where they
/// came from. Keys of older binaries end after the id.
pub(crate) fn part(stage: StageNumber, scope: &str, item: &Item) -> Vec<u8> {
    part_of(stage, scope, [&item.id, &item.place, &item.root])
}

/// Puts back a part that was taken out of its group.
pub(crate) fn part_again(stage: StageNumber, scope: &str, part: &Part) -> Vec<u8> {
    part_of(stage, scope, [&part.id, &part.place, &part.root])
}

fn part_of(stage: StageNumber, scope: &str, [id, place, root]: [&str; 3]) -> Vec<u8> {
    let root = if root == scope { "" } else { root };
    let rest = format!("{scope}\0{id}\0{place}\0{root}");
    begin(PART, stage, rest.as_bytes())
}

/// The key of a part without its kind and its stage. It says where the files of the part came from.
pub(crate) struct PartKey {
    text: Box<str>,
    scope_bytes: usize,
}

impl PartKey {
    pub(crate) fn read(key: &[u8], scope: &str) -> Self {
        Self {
            text: String::from_utf8_lossy(key.get(3..).unwrap_or_default()).into(),
            scope_bytes: scope.len(),
        }
    }

    pub(crate) fn in_stage(&self, stage: StageNumber) -> Vec<u8> {
        begin(PART, stage, self.text.as_bytes())
    }

    /// The root, the place and the id of the part.
    pub(crate) fn fields(&self) -> [&str; 3] {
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
            None => id::first_step(id),
        };
        [root, place, id]
    }

    pub(crate) fn root(&self) -> &str {
        let [root, ..] = self.fields();
        root
    }

    /// The part, which has this number of files.
    pub(crate) fn to_part(&self, files: usize) -> Part {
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
pub(crate) fn all_parts(stage: StageNumber) -> [Vec<u8>; 2] {
    let end = [&[PART][..], &(u32::from(stage.0) + 1).to_be_bytes()[2..]].concat();
    [begin(PART, stage, &[]), end]
}

/// All parts of a group.
pub(crate) fn parts(stage: StageNumber, scope: &str) -> [Vec<u8>; 2] {
    [
        begin(PART, stage, format!("{scope}\0").as_bytes()),
        begin(PART, stage, format!("{scope}\u{1}").as_bytes()),
    ]
}

/// The parts of a group whose ids begin with a text.
pub(crate) fn parts_below(stage: StageNumber, scope: &str, prefix: &str) -> [Vec<u8>; 2] {
    let from = begin(PART, stage, format!("{scope}\0{prefix}").as_bytes());
    [from.clone(), after(from)]
}

/// All items whose ids begin with a text.
pub(crate) fn items_below(prefix: &str) -> [Vec<u8>; 2] {
    let from = text(ITEM, prefix);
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
