//! Turns the outputs of an item into the items of the next stages.

use std::collections::BTreeMap;

use crate::id;
use crate::item::{File, Item};
use crate::machine::collecting::order::{place_below, sort_by_name, with_byte_number};
use crate::machine::layout::Layout;
use crate::pipeline::StagePosition;

/// An item that follows from an output of another one.
pub(super) struct Follower {
    /// Position of the stage that gets the item.
    pub(super) stage: StagePosition,
    /// The port from which the output came.
    port: Option<String>,
    pub(super) item: Item,
}

/// The items that follow from the outputs of an item, with their stages and in their order. Files
/// that no stage needs stay with the item.
pub(super) fn followers(
    layout: &Layout,
    stage: StagePosition,
    item: &mut Item,
    files: Vec<File>,
) -> Vec<Follower> {
    let pipeline = &layout.pipeline;
    let mut ports: BTreeMap<Option<String>, Vec<File>> = BTreeMap::new();
    for mut file in files {
        let port = file.name.split_once('/').and_then(|(port, rest)| {
            pipeline.successors(stage, Some(port)).next()?;
            Some((port.to_owned(), rest.to_owned()))
        });
        let port = port.map(|(port, rest)| {
            file.name = rest;
            port
        });
        ports.entry(port).or_default().push(file);
    }

    let mut followers = Vec::new();
    for (port, mut files) in ports {
        let successors: Vec<StagePosition> = pipeline.successors(stage, port.as_deref()).collect();
        if successors.is_empty() {
            item.outputs.extend(files);
            continue;
        }
        sort_by_name(&mut files, |file| &file.name);
        let is_alone = files.len() == 1;
        for file in files {
            let mut next = item.follower();
            next.meta.extend(file.meta.clone());
            let name = (!is_alone).then(|| file.name.clone());
            next.files = vec![file].into();
            for &successor in &successors {
                let to = &pipeline[successor].name;
                let id = id::for_output(&item.id, to, port.as_deref(), name.as_deref());
                followers.push(Follower {
                    stage: successor,
                    port: port.clone(),
                    item: Item { id, ..next.clone() },
                });
            }
        }
    }
    if followers.len() > 1 {
        // Stable, so that the files for each stage stay in their order.
        followers.sort_by_key(|follower| &pipeline[follower.stage].name);
        for (position, follower) in followers.iter_mut().enumerate() {
            follower.item.place = place_below(&item.place, position);
        }
        if pipeline.needs_byte_order(stage, layout.stages.gathers(stage)) {
            add_byte_numbers(layout, &mut followers);
        }
    }
    followers
}

/// Adds to the places of followers their numbers in the order of bytes.
fn add_byte_numbers(layout: &Layout, followers: &mut [Follower]) {
    let mut positions: Vec<usize> = (0..followers.len()).collect();
    positions.sort_by_key(|&position| {
        let Follower { stage, port, item } = &followers[position];
        let file_name = item.files.first().map(|file| &file.name);
        (&layout.pipeline[*stage].name, port, file_name)
    });
    for (byte_number, position) in positions.into_iter().enumerate() {
        if byte_number != position {
            let item = &mut followers[position].item;
            item.place = with_byte_number(&item.place, byte_number);
        }
    }
}
