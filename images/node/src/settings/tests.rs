//! Tests of the settings.

use super::*;

const GOOD: &str = "coterie.id=2 coterie.cluster=c0ffee coterie.peers=3,1,2";

fn error_of(command_line: &str) -> String {
    Settings::parse(command_line).unwrap_err().to_string()
}

#[test]
fn there_are_up_to_three_resolvers() {
    let parse = |value: &str| {
        let line = format!("coterie.id=1 coterie.cluster=1 coterie.peers=1 coterie.dns={value}");
        Settings::parse(&line).ok().map(|it| format!("{:?}", it.resolvers))
    };
    assert_eq!(
        parse("192.0.2.1,192.0.2.2:5353,10.77.0.0").unwrap(),
        "[192.0.2.1:53, 192.0.2.2:5353, 10.77.0.0:53]"
    );
    for value in ["", "example.com", "0.0.0.0", "192.0.2.1:0", &["192.0.2.1"; 4].join(",")] {
        assert_eq!(parse(value), None, "{value}");
    }
}

#[test]
fn the_least_that_a_node_must_be_told() {
    let settings = Settings::parse(GOOD).unwrap();
    assert_eq!(settings.id.get(), 2);
    assert_eq!(settings.cluster, ClusterId(0xc0ffee));
    let founders = [1, 2, 3].map(|number| NodeId::new(number).unwrap());
    assert_eq!(settings.beginning, Beginning::Founds(founders.to_vec()));
    assert!(!settings.may_format, "an empty disk is one that has forgotten");
    assert_eq!(settings.outside, Some(parser::OUTSIDE_DEFAULT));
    assert!(!settings.without_flush);
    assert_eq!((settings.reads, settings.has_continuous_clock), (Reads::Index, false));
    assert!(!settings.consensus().lease_reads);
    assert_eq!(settings.signs, None);
    assert_eq!(settings.ring_size, 256);
    assert_eq!(settings.mtu, 1500);
    for mtu in [1280, 1500] {
        assert_eq!(Settings::parse(&format!("{GOOD} coterie.mtu={mtu}")).unwrap().mtu, mtu);
    }
}

#[test]
fn everything_that_a_node_can_be_told() {
    let all = "coterie.id=1 coterie.cluster=1 coterie.peers=1 coterie.outside=192.0.2.7/28,192.0.2.1 \
        coterie.disk=noflush coterie.wall_ms=1795516884046 coterie.snapshot=7 \
        coterie.format=yes coterie.reads=lease coterie.clock=continuous coterie.services=raft,bft \
        coterie.path=dpdk coterie.ring=1024 \
        virtio_mmio.device=512@0xfeb00e00:12";
    let settings = Settings::parse(all).unwrap();
    let outside = Outside { address: [192, 0, 2, 7], prefix: 28, gateway: Some([192, 0, 2, 1]) };
    assert_eq!(settings.outside, Some(outside));
    assert!(settings.without_flush && settings.may_format);
    assert_eq!(settings.path, Some(ZeroCopyPath::Dpdk));
    assert_eq!(settings.ring_size, 1024);
    assert_eq!(settings.wall_ms, 1_795_516_884_046);
    assert_eq!((settings.snapshot_entries, settings.signs), (7, Some(true)));
    assert!(settings.has_continuous_clock && settings.consensus().lease_reads);
}

#[test]
fn words_of_the_hypervisor_are_ignored() {
    let added = " console=ttyS0 reboot=k panic=1 pci=off root=/dev/vda rw virtio_mmio.device=4K@0xc0001000:5";
    assert_eq!(Settings::parse(&(GOOD.to_string() + added)), Settings::parse(GOOD));
    let added =
        " BOOT_IMAGE=(hd0,gpt2)/coterie quiet ip=dhcp nomodule i8042.noaux clock=pit -- = é";
    assert_eq!(Settings::parse(&(GOOD.to_string() + added)), Settings::parse(GOOD));
}

#[test]
fn a_misspelt_setting_is_not_taken_for_a_word_of_the_hypervisor() {
    for word in
        ["coterie", "coterie_mtu=1400", "Coterie.mtu=1400", "cotrie.mtu=1400", "--coterie.mtu=1400"]
    {
        assert_eq!(error_of(&format!("{GOOD} {word}")), format!("unknown setting '{word}'"));
    }
}

#[test]
fn every_mistake_is_named() {
    assert_eq!(error_of(""), "setting 'coterie.id=…' is missing");
    assert_eq!(error_of(&(GOOD.to_string() + " coterie.ids=3")), "unknown setting 'coterie.ids=3'");
    assert_eq!(
        error_of(&(GOOD.to_string() + " coterie.id=2")),
        "setting 'coterie.id' is given twice"
    );
    assert_eq!(
        error_of("coterie.id=0"),
        "bad setting 'coterie.id=0': the value must be a node number from 1 to 254"
    );
    assert_eq!(
        error_of("coterie.id=4 coterie.cluster=1 coterie.peers=1,2,3"),
        "coterie.peers does not list this node, number 4"
    );
    assert!(error_of("coterie.peers=1,1").contains("different node numbers"));
    assert!(error_of("coterie.cluster=+1").contains("hexadecimal"));
    assert!(error_of("coterie.outside=10.0.2.15/33").contains("PREFIX"));
    assert!(error_of("coterie.services=bft").contains("raft or raft,bft"));
    assert!(error_of("coterie.snapshot=0").contains("at least 1"));
    assert!(error_of("coterie.path=fast").contains("kernel, userspace or dpdk"));
    for size in ["0", "3", "1000", "2048", "65536", "many"] {
        assert!(error_of(&format!("coterie.ring={size}")).contains("a power of two up to 1024"));
    }
    for mtu in ["0", "1279", "1501", "9000", "65536"] {
        assert!(error_of(&format!("coterie.mtu={mtu}")).contains("1280 to 1500"));
    }
    assert!(error_of("coterie.disk=maybe").contains("flush or noflush"));
    assert!(error_of("coterie.format=maybe").contains("yes or no"));
    assert!(error_of("coterie.reads=quickly").contains("index or lease"));
    assert!(error_of("coterie.clock=slow").contains("continuous or unknown"));
    assert!(error_of("coterie.join=0").contains("a node number"));
}

#[test]
fn a_node_founds_a_cluster_or_joins_one() {
    let line = |rest: &str| format!("coterie.id=4 coterie.cluster=1 {rest}");
    let joins = Settings::parse(&line("coterie.join=2")).unwrap();
    assert_eq!(joins.beginning, Beginning::Joins(NodeId::new(2).unwrap()));
    assert_eq!(joins.founders(), []);
    for neither in ["", "coterie.join=2 coterie.peers=2,4"] {
        assert!(error_of(&line(neither)).starts_with("exactly one of 'coterie.peers=…'"));
    }
    assert!(error_of(&line("coterie.join=4")).contains("names this node"));
}

#[test]
fn a_cluster_has_a_largest_size() {
    let peers =
        |count: usize| (1..=count).map(|number| number.to_string()).collect::<Vec<_>>().join(",");
    let line = |count| format!("coterie.id=1 coterie.cluster=1 coterie.peers={}", peers(count));
    assert!(Settings::parse(&line(limits::CLUSTER_NODES_MAX)).is_ok());
    let above = limits::CLUSTER_NODES_MAX + 1;
    assert_eq!(Settings::parse(&line(above)), Err(SettingsError::TooManyPeers(above)));
    assert!(Settings::parse(&line(254)).is_err());
}

#[test]
fn resources_and_labels_for_containers() {
    let offer = |words: &str| Settings::parse(&format!("{GOOD} {words}")).map(|it| it.offer);
    assert_eq!(offer(""), Ok(Offer::default()));
    let all = "coterie.resources=gpu-model:t4,gpu:16,cpu:8000,bandwidth:5 coterie.zone=a \
        coterie.labels=rack:r1,disk:ssd,zone:a coterie.region=eu";
    let profile = containers_service::profile(&offer(all).unwrap(), 4, 1, 2);
    assert_eq!((profile.capacity.amounts(), profile.capacity.gpus), ([8_000, 1, 2, 5], 16));
    assert_eq!(profile.gpu_model.unwrap().as_str(), "t4");
    let labels: Vec<_> =
        profile.labels.iter().map(|(key, value)| format!("{key}:{value}")).collect();
    assert_eq!(labels, ["disk:ssd", "rack:r1", "region:eu", "zone:a"]);

    for value in ["", "gpu", "gpu:17", "gpu:65540", "cpu:0", "cpu:1,cpu:1", "tpu:1", "gpu-model:t4"]
    {
        let error = error_of(&format!("{GOOD} coterie.resources={value}"));
        assert!(error.contains("must be a list such as cpu:"), "{error}");
    }
    let labels = |count: usize, length: usize| {
        let pairs: Vec<_> = (0..count).map(|key| format!("{key}:{}", "a".repeat(length))).collect();
        format!("coterie.labels={}", pairs.join(","))
    };
    assert!(offer(&labels(8, 31)).is_ok());
    for (words, expected) in [
        (labels(9, 1), "at most 8 labels"),
        (labels(200, 1), "at most 8 labels"),
        (labels(8, 31) + "a", "256 characters"),
        (labels(8, 1) + " coterie.zone=a", "at most 8 labels"),
        ("coterie.labels=a:b,a:c".into(), "appears twice"),
        ("coterie.labels=Zone:a".into(), "must be a list such as zone:a"),
        ("coterie.labels=zone:a coterie.zone=b".into(), "contradicts coterie.zone"),
    ] {
        let error = offer(&words).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn addresses_of_nodes_make_a_routed_network() {
    let of = |words: &str| Settings::parse(&format!("coterie.id=2 coterie.cluster=1 {words}"));
    let founder = of("coterie.peers=2,1@DB.example,3@192.0.2.3").unwrap();
    let hosts =
        founder.network.as_ref().unwrap().hosts.iter().map(|(id, host)| format!("{id}@{host}"));
    assert_eq!(Vec::from_iter(hosts), ["1@db.example", "3@192.0.2.3"]);
    assert_eq!((founder.founders().len(), founder.outside), (3, None));
    let joiner =
        of("coterie.join=2@own,3@other coterie.network=192.0.2.2/32,198.51.100.1").unwrap();
    assert_eq!(joiner.beginning, Beginning::Joins(NodeId::new(3).unwrap()));
    assert_eq!(
        joiner.network.unwrap().attachment.unwrap().to_string(),
        "192.0.2.2/32,198.51.100.1"
    );
    for (words, error) in [
        ("coterie.peers=1,2 coterie.network=dhcp", "node 1 has no address"),
        ("coterie.peers=1@a,2 coterie.outside=192.0.2.2/24", "has one NIC"),
        ("coterie.peers=1@192.0.2,2", "a DNS name"),
        ("coterie.join=2@own", "names this node"),
        ("coterie.join=1,3", "NUMBER@ADDRESS"),
        ("coterie.peers=2 coterie.network=192.0.2.2/24,224.0.0.1", "dhcp or"),
    ] {
        assert!(of(words).unwrap_err().to_string().contains(error), "{words}");
    }
}

#[test]
fn later_sources_win_and_secrets_are_not_quoted() {
    let settings =
        Settings::parse_layers(&["coterie.format=yes coterie.mtu=1300", GOOD, "coterie.format=no"]);
    assert_eq!(settings.map(|it| (it.may_format, it.mtu)), Ok((false, 1_300)));
    assert_eq!(
        error_of(&format!("coterie.key={}", "A".repeat(88))),
        "unknown setting 'coterie.key'"
    );
}

#[test]
fn processors_can_be_limited_and_are_all_offered() {
    let parse = |words: &str| Settings::parse(&format!("{GOOD} {words}"));
    let limit =
        |count: &str| parse(&format!("coterie.processors={count}")).map(|it| it.processors_max);
    assert_eq!((limit("1"), limit("64"), parse("").unwrap().processors_max), (Ok(1), Ok(64), 64));
    assert!(
        ["0", "65", "-1", "all", "", "99999999999999999999"].iter().all(|it| limit(it).is_err())
    );
    let offered = |words| containers_service::profile(&parse(words).unwrap().offer, 4, 1, 1);
    assert_eq!(offered("coterie.resources=bandwidth:1000").capacity.cpu_millis, 4_000);
    assert_eq!(offered("coterie.resources=cpu:1000").capacity.cpu_millis, 1_000);
}

#[test]
fn compiling_is_automatic_unless_it_is_set_or_changed() {
    let compile =
        |words: &str| Settings::with_overrides(&[GOOD.into()], words).map(|it| it.compile);
    assert_eq!(compile(""), Ok(Compile::Auto));
    for (value, expected) in [("auto", Compile::Auto), ("on", Compile::On), ("off", Compile::Off)] {
        assert_eq!(compile(&format!("coterie.compile={value}")), Ok(expected));
    }
    assert!(error_of("coterie.compile=yes").contains("auto, on or off"));
}
