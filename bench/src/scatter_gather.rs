//! Compares `scatter-gather` with two other ways to fan a request out to many servers: nginx, whose njs
//! module sends subrequests, and a program written with aiohttp.
//!
//! In reading order: `leaves` runs the leaf server, `roots` starts the programs that query it, and
//! `fan_out` measures them. `everyday` measures the mergers, beside `merge.py`.

mod everyday;
mod fan_out;
mod leaves;
mod roots;

use crate::Image;

const NGINX: &str = "nginx with njs";
const AIOHTTP: &str = "aiohttp";
const AIOHTTP_PACKAGE: &str = "aiohttp==3.14.5";
const ORJSON_PACKAGE: &str = "orjson==3.13.0";

pub(crate) const IMAGE: Image = Image {
    name: "scatter-gather",
    peer: (NGINX, "nginx"),
    programs: &[("nginx", "-v")],
    packages: &[AIOHTTP_PACKAGE, ORJSON_PACKAGE],
    pinned: true,
    ordinary: "CPU time per leaf request, with 16 leaves",
    method: "For each request, the program queries all leaves (servers that respond after 20 ms) \
             and joins their JSON arrays, on one core. The peers are an nginx script and a Python \
             program with aiohttp. CPU time and memory are measured with 512 concurrent leaf \
             requests.",
    groups: &[("fan-out", fan_out::run), ("everyday", everyday::run)],
    soak: None,
};
