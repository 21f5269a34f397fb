//! Kubernetes objects for each node, as JSON, which `kubectl` reads like YAML.
//!
//! KubeVirt has no field for fw_cfg files. So a Secret is attached as a CD-ROM, which the node ignores but
//! which mounts its files in QEMU's container, and a hook adds the options that name them.

use std::fs;

use anyhow::{Context, ensure};
use api::description::{Accel, Reads};
use base64ct::{Base64, Encoding};
use hostkit::file;
use launcher::machines::machine;
use launcher::network;
use serde_json::{Map, Value, json};

use super::plan::{File, IMAGE, Node, Plan};

const HOOK: &str = include_str!("hook.py");
/// The annotation in which the hook finds QEMU's options.
const OPTIONS: &str = "coterie/qemu-options";
/// The volume of the Secret.
const SECRETS_VOLUME: &str = "secrets";
/// Where KubeVirt mounts the volumes of Secrets.
const SECRETS_MOUNT: &str = "/var/run/kubevirt-private/secret";

/// Checks that KubeVirt can run the cluster, and returns the reference of its image.
fn check(plan: &Plan) -> anyhow::Result<&str> {
    let cluster = &plan.cluster;
    ensure!(
        !cluster.name.contains(|c: char| c.is_ascii_uppercase() || c == '_'),
        "names in Kubernetes have no capital letters and no '_', unlike '{}'",
        cluster.name
    );
    ensure!(cluster.accel == Accel::Kvm, "KubeVirt needs --accel kvm");
    ensure!(cluster.disk_dir.is_none(), "with KubeVirt the disks are volumes; omit --disk-dir");
    ensure!(!cluster.is_packed, "KubeVirt does not support --packed");
    let is_reference =
        |text: &&str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
    plan.layout.options.container_image.as_deref().filter(is_reference).context(
        "KubeVirt pulls the image from a registry; say where it will be with --container-image REFERENCE",
    )
}

/// What all nodes share: networks, the hook, and the recipe of the container with the image.
pub(super) fn common_files(plan: &Plan) -> Vec<File> {
    let mut objects = vec![json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": metadata(plan, &plan.name()),
        "data": { "hook.py": HOOK },
    })];
    for (network, bridge) in plan.networks() {
        let name = network_name(plan, network);
        let plugin = if network == network::CLUSTER { "ovs" } else { "bridge" };
        let config =
            json!({ "cniVersion": "0.4.0", "name": name, "type": plugin, "bridge": bridge });
        objects.push(json!({
            "apiVersion": "k8s.cni.cncf.io/v1",
            "kind": "NetworkAttachmentDefinition",
            "metadata": metadata(plan, &name),
            "spec": { "config": config.to_string() },
        }));
    }
    // KubeVirt runs QEMU as user 107.
    let recipe = format!("FROM scratch\nCOPY --chown=107:107 {IMAGE} /boot/{IMAGE}\n");
    vec![
        list(format!("{}.json", plan.name()), &objects),
        File::text("Containerfile".into(), recipe),
    ]
}

/// The objects of one node: its Secret, its volume and its machine.
pub(super) fn files(plan: &Plan, node: &Node) -> anyhow::Result<Vec<File>> {
    let mut data = Map::new();
    let mut options = vec!["-device".to_owned(), machine::EXIT_DEVICE.into()];
    for machine::Secret { name, file } in machine::secrets(&plan.cluster, node.id) {
        let key = name.rsplit('/').next().unwrap_or(name);
        let content =
            fs::read(plan.secrets.join(file.clone())).with_context(|| file.to_string())?;
        data.insert(key.into(), Base64::encode_string(&content).into());
        options.extend([
            "-fw_cfg".into(),
            format!("name={name},file={SECRETS_MOUNT}/{SECRETS_VOLUME}/{key}"),
        ]);
    }
    let metadata = metadata(plan, &node.name);
    let secret =
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data });
    let size = format!("{}Mi", plan.layout.placements[&node.id].disk_mib);
    // The machine does not own the volume, so deleting it keeps the disk.
    let volume = json!({
        "apiVersion": "cdi.kubevirt.io/v1beta1",
        "kind": "DataVolume",
        "metadata": metadata,
        "spec": {
            "source": { "upload": {} },
            "storage": { "resources": { "requests": { "storage": size } } },
        },
    });
    let machine = json!({
        "apiVersion": "kubevirt.io/v1",
        "kind": "VirtualMachine",
        "metadata": metadata,
        "spec": { "runStrategy": "Always", "template": template(plan, node, &options)? },
    });
    Ok(vec![
        File { mode: file::PRIVATE, ..list(format!("{}-secret.json", node.name), &[secret]) },
        list(format!("{}.json", node.name), &[volume, machine]),
    ])
}

fn template(plan: &Plan, node: &Node, options: &[String]) -> anyhow::Result<Value> {
    let hook =
        json!({ "name": plan.name(), "key": "hook.py", "hookPath": "/usr/bin/onDefineDomain" });
    let sidecars = json!([{ "args": ["--version", "v1alpha2"], "configMap": hook }]);
    let network = |(network, _)| {
        let name = network_name(plan, network);
        json!({ "name": format!("net{network}"), "multus": { "networkName": name } })
    };
    Ok(json!({
        "metadata": {
            "labels": labels(plan),
            "annotations": {
                "hooks.kubevirt.io/hookSidecars": sidecars.to_string(),
                "kubevirt.io/placePCIDevicesOnRootComplex": "true",
                OPTIONS: json!(options).to_string(),
            },
        },
        "spec": {
            "nodeSelector": { "kubernetes.io/hostname": node.host.name },
            "evictionStrategy": "None",
            // The node has no power button to wait for.
            "terminationGracePeriodSeconds": 0,
            "domain": domain(plan, node)?,
            "networks": plan.networks().into_iter().map(network).collect::<Vec<_>>(),
            "volumes": [
                { "name": "disk", "dataVolume": { "name": node.name } },
                { "name": SECRETS_VOLUME, "secret": { "secretName": node.name } },
            ],
        },
    }))
}

fn domain(plan: &Plan, node: &Node) -> anyhow::Result<Value> {
    let interface = |(network, _)| {
        let name = format!("net{network}");
        let mac = network::mac(network, node.id);
        json!({ "name": name, "model": "virtio", "macAddress": mac, "bridge": {} })
    };
    let features = match plan.cluster.reads {
        Reads::Index => json!([]),
        Reads::Lease => json!([{ "name": "invtsc", "policy": "require" }]),
    };
    let container = json!({ "image": check(plan)?, "kernelPath": format!("/boot/{IMAGE}") });
    Ok(json!({
        "machine": { "type": "q35" },
        "cpu": { "cores": plan.cluster.cpus, "model": "host-passthrough", "features": features },
        "memory": { "guest": format!("{}Mi", plan.cluster.machine_mib()) },
        "clock": { "utc": {} },
        "firmware": { "kernelBoot": { "container": container, "kernelArgs": node.settings } },
        "devices": {
            "autoattachGraphicsDevice": false,
            "autoattachMemBalloon": false,
            "autoattachPodInterface": false,
            "rng": {},
            "disks": [
                { "name": "disk", "disk": { "bus": "virtio" } },
                { "name": SECRETS_VOLUME, "cdrom": { "bus": "sata" } },
            ],
            "interfaces": plan.networks().into_iter().map(interface).collect::<Vec<_>>(),
        },
    }))
}

fn network_name(plan: &Plan, network: u8) -> String {
    format!("{}-{}", plan.name(), if network == network::CLUSTER { "cluster" } else { "clients" })
}

fn labels(plan: &Plan) -> Value {
    json!({ "app.kubernetes.io/name": "coterie", "app.kubernetes.io/instance": plan.cluster.id })
}

fn metadata(plan: &Plan, name: &str) -> Value {
    json!({ "name": name, "labels": labels(plan) })
}

fn list(name: String, objects: &[Value]) -> File {
    File::text(
        name,
        format!("{:#}\n", json!({ "apiVersion": "v1", "kind": "List", "items": objects })),
    )
}
