//! Finds the items that the arguments of `submit` name: files, objects of buckets, or rows of tables.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::ObjectMeta;
use queue::id::{input_id, split_input_id};
use queue::name::{encoded, hash};
use queue::pipeline::Pipeline;
use queue::{Meta, meta_variant};

use super::inputs::{Input, Inputs, Origin, read_inputs};
use crate::config::SubmitArgs;
use crate::inputs::rows::{Row, RowReader};
use crate::inputs::walk::{FileFilter, SkipReason, Skipped};
use crate::own_files::is_own_object;
use crate::rerun::output_directories;
use crate::storage::bucket::{self, Bucket};

/// Finds all items of a call, without entering the directories `excluded`. Nothing is sent before all of them are known.
pub(super) async fn find(
    args: &SubmitArgs,
    pipeline: &Pipeline,
    excluded: &[PathBuf],
) -> Result<Inputs> {
    const NOTHING: &str = "nothing was submitted";
    let paths = &args.paths;
    let filter = FileFilter::new(&args.inputs.filter)?;
    if let Some(reader) = RowReader::new(&args.inputs.rows) {
        ensure!(
            args.inputs.filter.is_empty() || paths.iter().any(|path| url(path).is_some()),
            "nothing was submitted: --include and --exclude select files, not rows; remove the flag, and use a \
             `filter` stage or edit the table"
        );
        return read_rows(reader, paths, &filter, pipeline)
            .await
            .context(NOTHING);
    }

    let local_paths = paths.iter().filter(|path| url(path).is_none());
    let mut inputs = read_inputs(
        local_paths,
        &filter,
        excluded,
        &output_directories(pipeline),
    )?;
    for url in paths.iter().filter_map(|path| url(path)) {
        let (bucket, objects) = list(url, &filter, pipeline, &mut inputs.skipped)
            .await
            .context(NOTHING)?;
        for (name, object) in objects {
            inputs.files.push(input_of_object(&bucket, &name, object));
        }
    }

    // A file may be named, and be in a directory that is named too.
    if paths.len() > 1 {
        let mut ids = BTreeSet::new();
        inputs.files.retain(|input| ids.insert(input.id.clone()));
    }
    Ok(inputs)
}

/// Adds the values of `--meta` to all items, which completes their identities.
pub(super) fn add_flag_meta(args: &SubmitArgs, inputs: &mut [Input]) -> Result<()> {
    let meta = flag_meta(args);
    let variant = meta_variant(&meta);
    for input in inputs {
        input.identity = hash(&format!("{} {variant} {}", input.source, input.name));
        add_meta(input, &meta)?;
    }
    Ok(())
}

pub(super) fn flag_meta(args: &SubmitArgs) -> Meta {
    args.inputs
        .meta
        .iter()
        .map(|(name, value)| (name.clone(), value.as_str().into()))
        .collect()
}

/// Adds the values of `--meta` to an item. With other values it is another item, because it may have other results.
fn add_meta(input: &mut Input, meta: &Meta) -> Result<()> {
    if meta.is_empty() {
        return Ok(());
    }
    for (name, value) in meta {
        let column = input.meta.insert(name.clone(), value.clone());
        ensure!(
            column.is_none(),
            "nothing was submitted: --meta sets {name}, which the rows have too; choose another name"
        );
    }
    let version = format!("{} {}", input.id, serde_json::to_string(meta)?);
    let (name, _) = split_input_id(&input.id).unwrap_or_default();
    input.id = input_id(name, &version);
    Ok(())
}

fn url(path: &Path) -> Option<&str> {
    path.to_str().filter(|text| bucket::is_url(text))
}

/// The objects at a URL that the filter wants. Those that cannot be addressed are added to `skipped`.
async fn list(
    url: &str,
    filter: &FileFilter,
    pipeline: &Pipeline,
    skipped: &mut Vec<Skipped>,
) -> Result<(Arc<Bucket>, Vec<(String, ObjectMeta)>)> {
    let bucket = Bucket::open(url)?;
    let mut objects = bucket
        .files()
        .await
        .with_context(|| format!("listing the objects in the bucket {url} failed"))?;
    let unusable = bucket.unusable_files();
    ensure!(
        !objects.is_empty() || !unusable.is_empty(),
        "{url} has no objects; name an object or a whole directory, and choose files with --include"
    );

    let is_inside_blobs = is_own_object(url);
    objects.retain(|(name, object)| {
        let is_own = !is_inside_blobs && is_own_object(object.location.as_ref());
        !is_own && filter.wants(Path::new(name))
    });
    for (name, url) in unusable {
        if filter.wants(Path::new(&name)) {
            let reason = "its key has a control character, or a segment that is empty, `.` or `..`; rename the object";
            skipped.push(Skipped {
                path: url.into(),
                reason: SkipReason::Unreadable(io::Error::other(reason)),
            });
        }
    }
    let objects = without_outputs(&bucket, objects, pipeline).await;
    let objects =
        objects.with_context(|| format!("reading the metadata of the objects in {url} failed"))?;
    Ok((Arc::new(bucket), objects))
}

/// Leaves out the objects that workers have published to subdirectories of the listed prefix.
async fn without_outputs(
    bucket: &Bucket,
    objects: Vec<(String, ObjectMeta)>,
    pipeline: &Pipeline,
) -> Result<Vec<(String, ObjectMeta)>> {
    const REQUESTS_MAX: usize = 16;
    let targets = pipeline
        .stages
        .iter()
        .filter_map(|stage| stage.run.as_ref()?.bucket.as_ref());
    let prefixes: Vec<_> = targets
        .filter_map(|target| bucket.subdirectory(&target.url))
        .collect();
    if prefixes.is_empty() {
        return Ok(objects);
    }

    let unless_output = async |(name, object): (String, ObjectMeta)| {
        let key = &object.location;
        let is_output = prefixes.iter().any(|prefix| key.prefix_matches(prefix))
            && bucket.is_output(key).await?;
        anyhow::Ok((!is_output).then_some((name, object)))
    };
    let checked: Vec<_> = stream::iter(objects)
        .map(&unless_output)
        .buffered(REQUESTS_MAX)
        .try_collect()
        .await?;
    Ok(checked.into_iter().flatten().collect())
}

async fn read_rows(
    mut reader: RowReader,
    paths: &[PathBuf],
    filter: &FileFilter,
    pipeline: &Pipeline,
) -> Result<Inputs> {
    let mut skipped = Vec::new();
    for path in paths {
        let Some(url) = url(path) else {
            reader.add_file(path)?;
            continue;
        };
        let (bucket, objects) = list(url, filter, pipeline, &mut skipped).await?;
        for (_, object) in objects {
            let url = bucket.url_of(&object.location);
            let bytes = bucket.read(&object).await;
            let failed = || format!("reading rows from the bucket object {url} failed");
            reader.add(&url, &url, &bytes.with_context(failed)?)?;
        }
    }
    let files = reader.into_rows().into_iter().map(input_of_row).collect();
    Ok(Inputs {
        files,
        skipped,
        possible_outputs: Vec::new(),
        tables: paths.to_vec(),
    })
}

fn input_of_row(row: Row) -> Input {
    Input {
        id: input_id(row.name_in_id(), &row.text),
        name: row.name.clone(),
        size: row.text.len() as u64,
        source: hash(&row.table.source),
        identity: 0,
        meta: row.meta(),
        origin: Origin::Row(Box::new(row)),
    }
}

fn input_of_object(bucket: &Arc<Bucket>, name: &str, object: ObjectMeta) -> Input {
    let name = encoded(name.as_bytes());
    let source = bucket.url_of(&object.location);
    let version = format!("{source} {}", bucket::version(&object));
    Input {
        id: input_id(&name, &version),
        name,
        size: object.size,
        source: hash(&source),
        identity: 0,
        origin: Origin::Object(Arc::clone(bucket), Box::new(object)),
        meta: Meta::new(),
    }
}
