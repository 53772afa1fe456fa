//! The demo of the recipe `scatter-gather`: a search over two shards, while leaves are slow or
//! killed.

use anyhow::Result;
use e2e::scatter_gather::ScatterGather;

use super::{Args, hint, show, step};

pub(super) fn run(args: &Args) -> Result<()> {
    step("Start scatter-gather, two shards with two copies each, and a merge container.");
    println!("Waiting until the containers of compose/scatter-gather.yml are healthy …");
    let recipe = ScatterGather::start()?;
    show(
        &recipe.compose,
        args.keep,
        || steps(&recipe),
        || addresses(&recipe),
    )
}

fn addresses(recipe: &ScatterGather) -> Result<Vec<(&'static str, String)>> {
    let root = recipe.compose.address("scatter-gather", 8080)?;
    Ok(vec![("search", format!("{root}/search?q=import"))])
}

fn steps(recipe: &ScatterGather) -> Result<()> {
    let root = recipe.compose.address("scatter-gather", 8080)?;

    step(
        "Search for `import` in Python's standard library. Each shard searches half of the files.",
    );
    println!(
        "The shards found it {} times. An unsharded search finds it {} times.",
        recipe.total("import")?,
        recipe.total_without_shards("import")?
    );
    hint(&format!("curl -i 'http://{root}/search?q=import'"));

    step(
        "Delay the responses of one copy by 200 ms. The header Server-Timing names the slowest shard, \
         with times in milliseconds.",
    );
    recipe.delay("leaf-0", 200)?;
    for _ in 0..5 {
        let response = recipe.search("/search", "import")?;
        println!("{}", response.header("server-timing").unwrap_or_default());
    }
    recipe.delay("leaf-0", 0)?;
    println!(
        "scatter-gather prefers the faster copy of a shard, so only a few responses are slow."
    );

    step("Kill one copy of a shard. The other copy responds.");
    recipe.compose.control("kill", "leaf-2")?;
    println!("`import` is found {} times.", recipe.total("import")?);

    step("Kill the other copy as well. Each route decides whether a partial result is enough.");
    recipe.compose.control("kill", "leaf-3")?;
    for (route, status) in [("/search", 502), ("/half", 200), ("/first", 200)] {
        let coverage = recipe.coverage(route, status)?;
        println!("{route:<8} status {status}, shards: {coverage}");
    }
    hint(&format!("curl -i 'http://{root}/half?q=import'"));
    let probe = recipe.compose.address("scatter-gather", 9661)?;
    println!("The health check names the missing shard:");
    println!("  {}", recipe.missing_shard()?);
    hint(&format!("curl http://{probe}/readyz"));

    step("Restart one copy. All shards respond.");
    recipe.compose.control("start", "leaf-3")?;
    println!("`import` is found {} times.", recipe.total("import")?);
    Ok(())
}
