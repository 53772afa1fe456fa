//! log-sidecar starts during a rotation, which proceeds between any two of its accesses to the disk.

use super::*;

/// The rotation proceeds before one of this many accesses. That is more than the first scan needs.
const ACCESSES_MAX: usize = 70;

/// One system call of a program that rotates logs.
#[derive(Clone, Copy, Debug)]
enum Step {
    Rename(&'static str, &'static str),
    /// Creates an archive, which cannot be read yet and has the present time.
    BeginArchive(&'static str),
    /// Fills the second file with the text of the first, and gives it the first one's time.
    FinishArchive(&'static str, &'static str),
    Delete(&'static str),
    /// Creates a log with the last line.
    Create(&'static str),
}

/// A directory whose files keep their inodes when they are renamed.
#[derive(Clone, Default)]
struct Directory(Arc<Mutex<Contents>>);

#[derive(Default)]
struct Contents {
    /// The index in `files` for each name.
    names: BTreeMap<PathBuf, usize>,
    files: Vec<(String, Stat)>,
    /// Steps that are taken after this many further accesses.
    interference: Option<(usize, &'static [Step])>,
}

struct OpenFile(Directory, usize);

fn path(name: &str) -> PathBuf {
    Path::new("/logs").join(name)
}

fn line(number: usize) -> String {
    format!("line {number}\n")
}

fn wall(second: u64) -> WallNs {
    scene::at(second).wall.convert()
}

// === impl Contents ===

impl Contents {
    fn create(&mut self, name: &str, text: String, second: u64) {
        let index = self.files.len();
        let stat = Stat {
            inode: Inode {
                device: 1,
                number: index as u64 + 1,
                born_at: wall(second),
            },
            size: text.len() as u64,
            modified_at: wall(second),
            changed_at: wall(second),
            links: 1,
            is_compressed: Path::new(name).extension().is_some_and(|it| it == "gz"),
            ..Stat::default()
        };
        self.files.push((text, stat));
        self.names.insert(path(name), index);
    }

    fn take(&mut self, steps: &[Step]) {
        for step in steps {
            match *step {
                Step::Rename(from, to) => {
                    let index = self.names.remove(&path(from)).unwrap();
                    self.files[index].1.changed_at = wall(10);
                    self.names.insert(path(to), index);
                }
                Step::BeginArchive(name) => {
                    self.create(name, "a header".to_owned(), 10);
                    self.files.last_mut().unwrap().1.unclear = true;
                }
                Step::FinishArchive(original, archive) => {
                    let (text, stat) = self.files[self.names[&path(original)]].clone();
                    let archive = &mut self.files[self.names[&path(archive)]];
                    archive.0 = text;
                    archive.1.size = stat.size;
                    archive.1.modified_at = stat.modified_at;
                    archive.1.unclear = false;
                }
                Step::Delete(name) => {
                    let index = self.names.remove(&path(name)).unwrap();
                    self.files[index].1.links = 0;
                }
                Step::Create(name) => self.create(name, line(3), 10),
            }
        }
    }
}

// === impl Directory ===

impl Directory {
    /// Counts an access, and takes the waiting steps if it is their turn.
    fn access(&self) -> parking_lot::MutexGuard<'_, Contents> {
        let mut contents = self.0.lock();
        match contents.interference.take() {
            Some((0, steps)) => contents.take(steps),
            Some((left, steps)) => contents.interference = Some((left - 1, steps)),
            None => {}
        }
        contents
    }

    fn index_of(&self, path: &Path) -> io::Result<usize> {
        let index = self.access().names.get(path).copied();
        index.ok_or(io::ErrorKind::NotFound.into())
    }
}

impl Disk for Directory {
    type File = OpenFile;

    /// Like a real search, this reads the names first, and then looks at each file.
    fn find(&self) -> (Vec<Found>, Vec<(PathBuf, String)>) {
        let paths: Vec<PathBuf> = self.access().names.keys().cloned().collect();
        let found = |path: PathBuf| {
            Some(Found {
                stat: self.stat(&path).ok()?,
                path,
                stream: "web".into(),
                dir: "web".into(),
            })
        };
        (paths.into_iter().filter_map(found).collect(), Vec::new())
    }

    fn neighbours(&self, _: &Path) -> Vec<Neighbour> {
        let contents = self.access();
        let neighbours = contents.names.iter().map(|(path, index)| Neighbour {
            path: path.clone(),
            number: contents.files[*index].1.inode.number,
        });
        neighbours.collect()
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        let index = self.index_of(path)?;
        // Only an open file shows that it is compressed.
        Ok(Stat {
            is_compressed: false,
            unclear: false,
            ..self.0.lock().files[index].1
        })
    }

    fn open_max(&self) -> usize {
        usize::MAX
    }

    fn open(&self, path: &Path) -> io::Result<OpenFile> {
        Ok(OpenFile(self.clone(), self.index_of(path)?))
    }

    fn remove(&self, path: &Path, _: Inode) -> io::Result<bool> {
        panic!("{} is deleted without `delete-after`", path.display())
    }
}

// === impl OpenFile ===

impl File for OpenFile {
    fn sync(&self) {}

    fn stat(&self) -> io::Result<Stat> {
        let stat = self.0.access().files[self.1].1;
        let size = if stat.unclear { 0 } else { stat.size };
        Ok(Stat { size, ..stat })
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let contents = self.0.access();
        let text = contents.files[self.1].0.as_bytes();
        let rest = text.get(usize::try_from(offset).unwrap()..);
        rest.unwrap_or_default().read(buffer)
    }
}

/// Starts with three files, the oldest first, after the steps `before`. The steps `during` are taken before one access,
/// and the steps `after` follow the first uploads. Returns the saved text and the number of lost bytes.
fn play(
    names: [&str; 3],
    [before, during, after]: [&'static [Step]; 3],
    accesses_before: usize,
) -> (String, u64) {
    let directory = Directory::default();
    let mut contents = directory.0.lock();
    for (number, name) in names.into_iter().enumerate() {
        contents.create(name, line(number), 6 + number as u64);
    }
    contents.take(before);
    contents.interference = Some((accesses_before, during));
    drop(contents);

    let store = Objects::default();
    let mut tail = tail(&directory, None);
    save(&mut tail, &store, scene::at(10));

    while directory.access().interference.is_some() {}
    directory.0.lock().take(after);
    (11..20).for_each(|second| save(&mut tail, &store, scene::at(second)));
    let lost_bytes = Cause::ALL.map(|cause| tail.lost(cause)).iter().sum();
    (restored(&store), lost_bytes)
}

fn assert_saved_in_order(names: [&str; 3], steps: &'static [Step]) {
    let expected = ((0..4).map(line).collect(), 0);
    let mut wrong = Vec::new();
    for start in 0..steps.len() {
        for end in start + 1..=steps.len() {
            for accesses in 0..ACCESSES_MAX {
                let parts = [&steps[..start], &steps[start..end], &steps[end..]];
                let saved = play(names, parts, accesses);
                if saved != expected {
                    wrong.push(format!("{start}..{end} at access {accesses}: {saved:?}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn files_that_are_renamed_keep_their_order() {
    assert_saved_in_order(
        ["a.log.2", "a.log.1", "a.log"],
        &[
            Step::Rename("a.log.2", "a.log.3"),
            Step::Rename("a.log.1", "a.log.2"),
            Step::Rename("a.log", "a.log.1"),
            Step::Create("a.log"),
        ],
    );
}

#[test]
fn a_file_that_savelog_compresses_keeps_its_place() {
    assert_saved_in_order(
        ["a.log.1.gz", "a.log.0", "a.log"],
        &[
            Step::Rename("a.log.1.gz", "a.log.2.gz"),
            Step::BeginArchive("a.log.0.gz"),
            Step::FinishArchive("a.log.0", "a.log.0.gz"),
            Step::Delete("a.log.0"),
            Step::Rename("a.log.0.gz", "a.log.1.gz"),
            Step::Rename("a.log", "a.log.0"),
            Step::Create("a.log"),
        ],
    );
}

#[test]
fn a_file_that_logrotate_compresses_keeps_its_place() {
    assert_saved_in_order(
        ["a.log.2.gz", "a.log.1.gz", "a.log"],
        &[
            Step::Rename("a.log.2.gz", "a.log.3.gz"),
            Step::Rename("a.log.1.gz", "a.log.2.gz"),
            Step::Rename("a.log", "a.log.1"),
            Step::Create("a.log"),
            Step::BeginArchive("a.log.1.gz"),
            Step::FinishArchive("a.log.1", "a.log.1.gz"),
            Step::Delete("a.log.1"),
        ],
    );
}
