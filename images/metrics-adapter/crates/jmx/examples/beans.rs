//! Prints attributes of beans: `beans service:jmx:rmi:///jndi/rmi://HOST:PORT/jmxrmi [PATTERN]`.

use std::time::{Duration, Instant};

use jmx::ObjectName;
use jmx::session::{BeanRequest, Session, Target};

#[expect(clippy::print_stdout, reason = "it is what this program is for")]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let url = arguments
        .next()
        .ok_or("missing argument URL: the JMX address of a JVM")?;
    let pattern = arguments
        .next()
        .map(|text| ObjectName::parse(&text))
        .transpose()?;

    let deadline = Instant::now() + Duration::from_secs(10);
    let mut session = Session::connect(&Target::from_url(&url)?, deadline)?;
    let names = session.names(pattern.as_ref(), deadline)?;
    for (name, info) in names.iter().zip(session.infos(&names, deadline)?) {
        let attributes: Vec<String> = info?
            .into_iter()
            .filter(|attribute| attribute.readable)
            .map(|attribute| attribute.name)
            .collect();
        let wanted = [BeanRequest {
            name,
            attributes: &attributes,
        }];
        session.values(&wanted, deadline, &mut |_, result| {
            for (attribute, value) in result.unwrap_or_default() {
                println!("{} {attribute} = {value:?}", name.as_str());
            }
        })?;
    }
    session.close();
    Ok(())
}
