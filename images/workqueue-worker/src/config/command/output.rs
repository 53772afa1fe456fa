//! The flag that selects the output format of every client command.

#[derive(clap::Args, Clone, Debug, Default)]
#[group(skip)]
pub(crate) struct OutputArgs {
    /// Print JSON instead of text
    #[arg(long, num_args = 0)]
    pub(super) json: bool,
}
