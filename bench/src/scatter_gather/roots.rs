//! Starts the roots that are compared. A root is a program that calls many leaves for each request.

use std::path::Path;

use anyhow::Result;
use testing::{Child, free_port};

use super::{AIOHTTP, AIOHTTP_PACKAGE};
use crate::figures::Subject;
use crate::{Bench, Program, child, write_file};

/// A program that can be the root.
pub(super) struct Root(Program);

/// A running root.
pub(super) struct Running {
    pub(super) child: Child,
    pub(super) port: u16,
    _dir: tempfile::TempDir,
}

/// The root for nginx, in njs. `COUNT` is replaced by the number of calls.
const NJS_ROOT: &str = "
async function fan(request) {
    const calls = new Array(COUNT).fill(0).map(() => request.subrequest('/leaf'));
    const responses = await Promise.all(calls);
    request.headersOut['Content-Type'] = 'application/json';
    request.return(200, JSON.stringify(responses.map((it) => JSON.parse(it.responseText)[0])));
}
export default {fan};
";

/// The root for aiohttp.
const AIOHTTP_ROOT: &str = "
import asyncio, sys
import aiohttp
from aiohttp import web
port, leaf, count = (int(word) for word in sys.argv[1:])

async def query(session):
    async with session.get(f'http://127.0.0.1:{leaf}/') as response:
        return await response.json()

async def fan(request):
    session = request.app['session']
    responses = await asyncio.gather(*(query(session) for _ in range(count)))
    return web.json_response([entry for response in responses for entry in response])

async def start(app):
    app['session'] = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0))

app = web.Application()
app.on_startup.append(start)
app.router.add_get('/', fan)
web.run_app(app, host='127.0.0.1', port=port, print=None, access_log=None)
";

impl Root {
    /// The roots to compare in this run.
    pub(super) fn all(bench: &Bench) -> Result<Vec<Self>> {
        let mut programs = bench.both();
        if !bench.has_older_binary() {
            programs.push(Program {
                name: AIOHTTP,
                path: child::python_programs(AIOHTTP_PACKAGE)?.join("python"),
                is_image: false,
            });
        }
        Ok(programs.into_iter().map(Self).collect())
    }

    /// Starts the root. It calls the leaf at port `leaf` `count` times for each request.
    pub(super) fn start(&self, bench: &Bench, leaf: u16, count: usize) -> Result<Running> {
        let Self(program) = self;
        let dir = bench.new_dir()?;
        let home = dir.path();
        let port = free_port();

        let arguments = if program.is_image {
            let url = format!("http://127.0.0.1:{leaf}/");
            let route =
                format!("{{path: /, shards: {count}, leaf: {{url: '{url}'}}, merge: concat}}");
            write_file(&home.join("routes.yml"), format!("routes: [{route}]\n"))?;
            format!(
                "--config routes.yml --log warn --listen 127.0.0.1:{port} \
                 --probe-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0"
            )
        } else if program.name == AIOHTTP {
            write_file(&home.join("root.py"), AIOHTTP_ROOT)?;
            format!("root.py {port} {leaf} {count}")
        } else {
            let script = NJS_ROOT.replace("COUNT", &count.to_string());
            write_file(&home.join("fan.js"), script)?;
            let configuration = nginx_configuration(port, leaf, home);
            write_file(&home.join("nginx.conf"), configuration)?;
            format!("-p {0} -c {0}/nginx.conf", home.display())
        };

        let mut child = child::start(&program.path, &arguments, &bench.layout.tested, home);
        child::await_listening(&mut child, port)?;
        Ok(Running {
            child,
            port,
            _dir: dir,
        })
    }
}

impl Subject for Root {
    fn name(&self) -> &'static str {
        self.0.name
    }
}

/// Returns the configuration of nginx with the njs root.
fn nginx_configuration(port: u16, leaf: u16, dir: &Path) -> String {
    let modules = ["/usr/lib/nginx/modules", "/usr/share/nginx/modules"];
    let module = modules
        .iter()
        .find(|it| Path::new(it).join("ngx_http_js_module.so").exists());
    format!(
        "load_module {}/ngx_http_js_module.so;
daemon off; master_process off; pid {dir}/pid; error_log stderr error;
events {{ worker_connections 8192; }}
http {{
    access_log off; keepalive_requests 1000000000;
    client_body_temp_path {dir}/body; proxy_temp_path {dir}/proxy;
    js_path {dir}; js_import fan from fan.js;
    upstream leaves {{ server 127.0.0.1:{leaf}; keepalive 4096; keepalive_requests 1000000000; }}
    server {{
        listen 127.0.0.1:{port};
        location / {{ js_content fan.fan; }}
        location /leaf {{
            internal; proxy_pass http://leaves; proxy_http_version 1.1; proxy_set_header Connection '';
        }}
    }}
}}
",
        module.unwrap_or(&modules[0]),
        dir = dir.display()
    )
}
