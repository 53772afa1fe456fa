//! `cat`: prints saved lines. Options choose lines by time, text and output, and leave out the fields that
//! container runtimes add.

mod grep;
mod notes;
mod output;
mod printer;
mod sort;
mod untimed;

use std::io;

use anyhow::Result;
use management::progress::Meter;

use super::StoreCommand;
use super::keys::KeyPattern;
use super::read::{Part, take_objects};
use super::request::Request;
use crate::config::args::CatArgs;
use crate::owner::Owner;
pub(super) use notes::Notes;
pub(super) use printer::Printer;

impl StoreCommand<'_> {
    pub(super) async fn cat(&self, args: &CatArgs) -> Result<bool> {
        let request = Request::for_cat(args, self.config)?;
        let owners = self.owners(&args.owner)?;
        let walk = self
            .walk_window(self.listed_for(&request, &owners).await?, &request)
            .await?;

        let keys = KeyPattern::new(&self.config.store.prefix);
        let out = io::BufWriter::with_capacity(128 * 1024, io::stdout().lock());
        let mut printer = Printer::new(out, &request);
        let mut notes = Notes::default();
        let meter = if request.is_sorted {
            Meter::new("objects read")
        } else {
            Meter::beside_results("objects read")
        };
        let mut is_damaged = false;
        let mut dir = String::new();
        let mut owner = Owner::new();
        let is_incomplete = self
            .for_each_plan(&walk, &request, async |plan| {
                let mut downloads = self.download(plan.objects());
                for file in &plan.files {
                    printer.begin_section(file)?;
                    let print = |part: &Part<'_>| {
                        meter.step();
                        if dir != part.prefix() {
                            part.prefix().clone_into(&mut dir);
                            owner = owners.of(&dir);
                            let host = keys.host(&dir).filter(|_| request.has_source);
                            owner.extend(host.map(|host| ("host", host)));
                        }
                        printer.print_part(part, &owner)
                    };
                    is_damaged |=
                        take_objects(&mut downloads, &file.objects, &request, print).await?;
                    if file.section.ends_file {
                        printer.end_file()?;
                        printer.add_notes(file.name, &mut notes);
                    }
                }
                Ok(())
            })
            .await?;
        drop(meter);
        printer.finish()?;
        notes.print(&request);
        Ok(is_incomplete || is_damaged)
    }
}
