//! Makes the description of a copy from the one that the engine gives of the original.

use std::path::Path;

use serde_json::{Map, Value, json};

use super::CopyRules;

/// Length of the beginning of an id, which the engine makes an alias of each container.
const SHORT_ID_CHARS: usize = 12;

/// The request that creates a copy of a container.
pub(super) fn describe_copy(original: &Value, name: &str, number: u64, rules: &CopyRules) -> Value {
    let mut copy = original["Config"].clone();
    // The tag may name a newer image by now.
    copy["Image"] = original["Image"].clone();
    copy["Hostname"] = Value::Null;
    copy["MacAddress"] = Value::Null;
    if shares_network(original) {
        // The engine refuses them here, although it has added those of the image to the original.
        copy["ExposedPorts"] = Value::Null;
    } else if let Some((network, settings)) =
        networks(original).find(|(name, settings)| is_first_network(original, name, settings))
    {
        // The engine looks the settings up under the name or id with which the container was created.
        let mode = original["HostConfig"]["NetworkMode"].as_str();
        let key = mode
            .filter(|mode| is_id_of(mode, settings))
            .unwrap_or(network);
        copy["NetworkingConfig"] = json!({"EndpointsConfig": {key: endpoint(original, settings)}});
    }

    // Compose would take a copy with its labels for one of its own containers.
    let mut labels: Map<String, Value> = copy["Labels"].as_object().cloned().unwrap_or_default();
    labels.retain(|label, _| !label.starts_with("com.docker.compose."));
    labels.insert(rules.original_label(), name.into());
    labels.insert(rules.original_id_label(), original["Id"].clone());
    labels.insert(rules.number_label(), number.to_string().into());
    copy["Labels"] = labels.into();

    let mut host = original["HostConfig"].clone();
    host["AutoRemove"] = true.into();
    host["RestartPolicy"] = json!({"Name": "no"});
    host["PortBindings"] = Value::Null;
    host["PublishAllPorts"] = false.into();
    if !rules.shares_volumes {
        host["Binds"] = Value::Null;
        host["VolumesFrom"] = Value::Null;
        host["Mounts"] = own_mounts(original).into();
    }
    copy["HostConfig"] = host;

    copy["Env"] = variables_of_copy(original, number, rules).into();
    copy
}

pub(super) fn shares_network(container: &Value) -> bool {
    let network = container["HostConfig"]["NetworkMode"].as_str();
    network.is_some_and(|network| network == "host" || network.starts_with("container:"))
}

/// The mounts of a copy that must not write to the files of its original. Read-only mounts and single files stay. A
/// directory that the original can write becomes an empty volume.
fn own_mounts(original: &Value) -> Vec<Value> {
    let mut mounts = Vec::new();
    for mount in original["Mounts"].as_array().into_iter().flatten() {
        let target = mount["Destination"].as_str().unwrap_or_default();
        let source = match mount["Type"].as_str() {
            Some("volume") => &mount["Name"],
            Some("bind") => &mount["Source"],
            _ => {
                mounts.push(json!({"Type": mount["Type"], "Target": target}));
                continue;
            }
        };
        // This process runs in the original or in a copy, so it sees the same mounts.
        let is_file = Path::new(target).metadata().is_ok_and(|it| !it.is_dir());
        if mount["RW"] != false && !is_file {
            mounts.push(json!({"Type": "volume", "Target": target}));
            continue;
        }
        // Only the request that has created the original has options such as the subdirectory of a volume.
        let mut kept = original["HostConfig"]["Mounts"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|mount| mount["Target"] == target)
            .cloned()
            .unwrap_or_else(|| json!({"Type": mount["Type"], "Target": target}));
        kept["Source"] = source.clone();
        kept["ReadOnly"] = true.into();
        mounts.push(kept);
    }
    mounts
}

/// The environment of a copy.
fn variables_of_copy(original: &Value, number: u64, rules: &CopyRules) -> Vec<String> {
    let shares_ports = shares_network(original);
    let addresses = &rules.address_variables;
    let mut variables = Vec::new();
    for variable in original["Config"]["Env"].as_array().into_iter().flatten() {
        let variable = variable.as_str().unwrap_or_default();
        let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
        if Some(name) == rules.dir_variable.as_deref() {
            variables.push(format!("{name}={value}/{}-{number}", rules.word));
        } else if !shares_ports || !addresses.iter().any(|address| address == name) {
            variables.push(variable.to_owned());
        }
    }
    if shares_ports {
        variables.extend(addresses.iter().map(|name| format!("{name}=127.0.0.1:0")));
    }
    variables
}

/// The networks of a container besides the one that it was created with, each with the settings for a copy.
pub(super) fn further_networks(container: &Value) -> Vec<(String, Value)> {
    networks(container)
        .filter(|(name, settings)| !is_first_network(container, name, settings))
        .map(|(name, settings)| (name.clone(), endpoint(container, settings)))
        .collect()
}

fn networks(container: &Value) -> impl Iterator<Item = (&String, &Value)> {
    container["NetworkSettings"]["Networks"]
        .as_object()
        .into_iter()
        .flatten()
}

/// Whether the engine connects a copy to this network when it creates the copy.
fn is_first_network(container: &Value, name: &str, settings: &Value) -> bool {
    match container["HostConfig"]["NetworkMode"].as_str() {
        // Podman's default network has another name than Docker's.
        Some("default" | "bridge") | None => name == "bridge" || name == "podman",
        Some(mode) => name == mode || is_id_of(mode, settings),
    }
}

fn is_id_of(text: &str, network_settings: &Value) -> bool {
    let id = network_settings["NetworkID"].as_str().unwrap_or_default();
    text.len() >= SHORT_ID_CHARS && id.starts_with(text)
}

/// The settings of a copy in a network. A copy shares the names of the service, so that it gets requests. The
/// addresses of the original, its name and its id stay its own.
fn endpoint(original: &Value, settings: &Value) -> Value {
    let id = original["Id"].as_str().unwrap_or_default();
    let name = original["Name"].as_str().unwrap_or_default();
    let own_names = [id.get(..SHORT_ID_CHARS), name.strip_prefix('/')];

    let aliases: Vec<&Value> = settings["Aliases"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|alias| !own_names.contains(&alias.as_str()))
        .collect();
    json!({"Aliases": aliases, "Links": settings["Links"], "DriverOpts": settings["DriverOpts"]})
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules() -> CopyRules {
        let addresses = ["WORKQUEUE_WORKER_PROBE_ADDR", "WORKQUEUE_WORKER_ADMIN_ADDR"];
        CopyRules {
            image: "app",
            word: "copy",
            shares_volumes: true,
            dir_variable: Some("WORKQUEUE_WORKER_STATE".to_owned()),
            address_variables: addresses.map(str::to_owned).into(),
        }
    }

    fn original(network: &str) -> Value {
        let settings = json!({
            "Aliases": ["service", "worker", "0123456789ab"],
            "IPAMConfig": {"IPv4Address": "192.0.2.7"},
        });
        json!({
            "Id": "0123456789abcdef",
            "Name": "/worker",
            "Image": "sha256:1234",
            "Config": {
                "Image": "worker:1",
                "Hostname": "a1b2",
                "Cmd": ["work"],
                "Env": ["A=b=c", "WORKQUEUE_WORKER_STATE=/data/w", "WORKQUEUE_WORKER_PROBE_ADDR=[::]:1"],
                "Labels": {"com.docker.compose.service": "worker", "team": "media"},
            },
            "HostConfig": {
                "NetworkMode": network,
                "Binds": ["data:/data"],
                "RestartPolicy": {"Name": "always"},
                "PortBindings": {"9651/tcp": [{"HostPort": "9651"}]},
                "PublishAllPorts": true,
            },
            "NetworkSettings": {"Networks": {network: settings, "storage": settings}},
        })
    }

    #[test]
    fn a_copy_has_the_settings_of_its_original_but_no_ports_and_its_own_state() {
        let endpoint = json!({"Aliases": ["service"], "Links": null, "DriverOpts": null});
        let expected = json!({
            "Image": "sha256:1234",
            "Hostname": null,
            "MacAddress": null,
            "Cmd": ["work"],
            "Env": ["A=b=c", "WORKQUEUE_WORKER_STATE=/data/w/copy-2", "WORKQUEUE_WORKER_PROBE_ADDR=[::]:1"],
            "Labels": {"team": "media", "app.copy-of": "worker", "app.copy-of-id": "0123456789abcdef", "app.copy": "2"},
            "NetworkingConfig": {"EndpointsConfig": {"jobs": endpoint}},
            "HostConfig": {
                "NetworkMode": "jobs",
                "Binds": ["data:/data"],
                "AutoRemove": true,
                "RestartPolicy": {"Name": "no"},
                "PortBindings": null,
                "PublishAllPorts": false,
            },
        });
        assert_eq!(
            describe_copy(&original("jobs"), "worker", 2, &rules()),
            expected
        );
        assert_eq!(
            further_networks(&original("jobs")),
            [("storage".to_owned(), endpoint)]
        );
    }

    #[test]
    fn a_copy_is_not_connected_twice_to_the_default_network_of_podman() {
        let mut original = original("podman");
        original["HostConfig"]["NetworkMode"] = "bridge".into();
        let networks = further_networks(&original);
        assert_eq!(networks.len(), 1);
        assert_eq!(networks[0].0, "storage");
    }

    #[test]
    fn a_copy_that_shares_no_volumes_keeps_only_those_that_are_read_only() {
        let mut original = original("jobs");
        original["Mounts"] = json!([
            {"Type": "volume", "Name": "data", "Destination": "/no/data", "RW": true},
            {"Type": "bind", "Source": "/etc/app", "Destination": "/no/config", "RW": false},
        ]);
        let host = &describe_copy(&original, "worker", 1, &CopyRules::default())["HostConfig"];
        let expected = json!([
            {"Type": "volume", "Target": "/no/data"},
            {"Type": "bind", "Source": "/etc/app", "Target": "/no/config", "ReadOnly": true},
        ]);
        assert_eq!(host["Mounts"], expected);
        assert_eq!(host["Binds"], Value::Null);
    }

    #[test]
    fn copies_in_the_network_of_the_host_take_free_ports() {
        let expected = json!([
            "A=b=c",
            "WORKQUEUE_WORKER_STATE=/data/w/copy-1",
            "WORKQUEUE_WORKER_PROBE_ADDR=127.0.0.1:0",
            "WORKQUEUE_WORKER_ADMIN_ADDR=127.0.0.1:0",
        ]);
        assert_eq!(
            describe_copy(&original("host"), "worker", 1, &rules())["Env"],
            expected
        );
    }
}
