//! A command that checks the interfaces that its argument names.

use alloc::string::String;
use alloc::vec::Vec;
use core::sync::atomic::Ordering::Relaxed;

use wasip2::cli::environment::{get_arguments, get_environment};
use wasip2::clocks::{monotonic_clock, wall_clock};
use wasip2::filesystem::types::{
    DescriptorFlags, DescriptorType, ErrorCode, NewTimestamp, OpenFlags, PathFlags,
};
use wasip2::http::types::{Fields, HeaderError, Method, OutgoingRequest};
use wasip2::io::streams::StreamError;
use wasip2::random::random;
use wasip2::sockets::network::{self, IpAddress, IpAddressFamily, IpSocketAddress};
use wasip2::sockets::tcp_create_socket::create_tcp_socket;
use wasip2::sockets::{instance_network, ip_name_lookup, udp_create_socket};

use crate::{copy, interfaces, write};

#[unsafe(no_mangle)]
extern "C" fn run() -> bool {
    match &*get_arguments()[0] {
        "basics" => basics(),
        "growth" => growth(),
        "fields" => fields(),
        "files" => files(),
        "sockets" => sockets(),
        "keyvalue" => interfaces::keyvalue(),
        "config" => interfaces::config(),
        "logging" => interfaces::logging(),
        // SAFETY: the adapter checks handles.
        "forgery" => drop(unsafe { Fields::from_handle(7) }),
        _ => return true,
    }
    false
}

fn basics() {
    assert_eq!(get_environment(), [("A".into(), "b=c".into())]);
    assert_eq!(wall_clock::now().seconds, (1 << 61) / 1_000_000_000);
    assert_ne!(random::get_random_bytes(9), random::get_random_bytes(9));
    assert_ne!(random::get_random_u64(), random::get_random_u64());
    assert!(matches!(wasip2::cli::stdin::get_stdin().blocking_read(1), Err(StreamError::Closed)));
    let [never, soon] = [u64::MAX, 1_000_000].map(monotonic_clock::subscribe_duration);
    assert_eq!(wasip2::io::poll::poll(&[&never, &soon]), [1]);
    write(&wasip2::cli::stdout::get_stdout(), "awake");
}

/// The adapter has to move while it stores a result, and must leave zeros behind.
fn growth() {
    let fields = Fields::from_list(&[("a".into(), "b".into())]).unwrap();
    for _ in 0..3 {
        let skipped = crate::ARENA_START + crate::USED_BYTES.fetch_add(5 << 20, Relaxed);
        assert_eq!(fields.get("a"), [b"b"]);
        for address in (skipped..skipped + (5 << 20)).step_by(4_096) {
            // SAFETY: the arena has grown over it.
            assert_eq!(unsafe { *(address as *const u64) }, 0);
        }
    }
    assert_eq!(core::arch::wasm32::memory_grow::<0>(1 << 16), usize::MAX);
}

fn fields() {
    let fields = Fields::new();
    fields.set("A", &["1".into(), "2".into()]).unwrap();
    assert!(matches!(fields.set("a", &["x\r\ny: z".into()]), Err(HeaderError::InvalidSyntax)));
    assert!(matches!(fields.append("a b", b""), Err(HeaderError::InvalidSyntax)));
    assert!(matches!(fields.append("Transfer-Encoding", b""), Err(HeaderError::Forbidden)));
    let request = OutgoingRequest::new(fields.clone());
    fields.delete("a").unwrap();
    assert!(!fields.has("a"));
    assert_eq!(request.headers().get("a"), [b"1", b"2"]);
    assert!(matches!(request.headers().delete("a"), Err(HeaderError::Immutable)));
    assert!(request.set_path_with_query(Some("/ x")).is_err());
    assert!(request.set_authority(Some("../kv/x")).is_err());
    request.set_method(&Method::Other("BREW".into())).unwrap();
    assert!(matches!(request.method(), Method::Other(name) if name == "BREW"));
    assert!(request.body().is_ok() && request.body().is_err());
}

fn files() {
    let (root, _) = wasip2::filesystem::preopens::get_directories().remove(0);
    let follow = PathFlags::SYMLINK_FOLLOW;
    let both = DescriptorFlags::READ | DescriptorFlags::WRITE;
    let open = |path, how| root.open_at(follow, path, how, both);
    assert_eq!(open("none", OpenFlags::empty()).unwrap_err(), ErrorCode::NoEntry);
    root.create_directory_at("d").unwrap();
    let file = open("d/a", OpenFlags::CREATE).unwrap();
    let motd = open("etc/motd", OpenFlags::empty()).unwrap();
    copy(&motd.read_via_stream(3).unwrap(), &file.write_via_stream(1).unwrap());
    write(&file.append_via_stream().unwrap(), "!");
    assert_eq!(file.write(b">", 0), Ok(1));
    assert_eq!(file.read(u64::MAX, 0).unwrap().0, b">come!");

    root.link_at(PathFlags::empty(), "d/a", &root, "b").unwrap();
    root.symlink_at("a", "c").unwrap();
    root.rename_at("c", &root, "d/c").unwrap();
    assert_eq!(root.readlink_at("d/c").unwrap(), "a");
    let time = NewTimestamp::Timestamp(wall_clock::Datetime { seconds: 5, nanoseconds: 6 });
    file.set_times(NewTimestamp::Now, time).unwrap();
    let status = root.stat_at(follow, "d/c").unwrap();
    assert_eq!((status.type_, status.link_count, status.size), (DescriptorType::RegularFile, 2, 6));
    assert_eq!(status.data_modification_timestamp.unwrap().nanoseconds, 6);
    assert!(
        open("b", OpenFlags::empty()).unwrap().is_same_object(&file) && !motd.is_same_object(&file)
    );
    let directory = root.open_at(follow, "d", OpenFlags::DIRECTORY, DescriptorFlags::READ).unwrap();
    let listing = directory.read_directory().unwrap();
    let entries = core::iter::from_fn(|| listing.read_directory_entry().unwrap());
    assert_eq!(entries.map(|it| it.name).collect::<Vec<String>>(), ["a", "c"]);
    assert_eq!(root.remove_directory_at("d"), Err(ErrorCode::NotEmpty));

    let service = open("net/backend", OpenFlags::empty()).unwrap();
    let key = open("kv/key", OpenFlags::CREATE | OpenFlags::TRUNCATE).unwrap();
    copy(&service.read_via_stream(0).unwrap(), &key.write_via_stream(0).unwrap());
}

/// Passes what the service `backend` sends to the first client.
fn sockets() {
    let network = instance_network::instance_network();
    let udp = udp_create_socket::create_udp_socket(IpAddressFamily::Ipv4);
    assert_eq!(udp.map(|it| it.finish_bind()), Err(network::ErrorCode::NotSupported));
    let connect = |name| {
        let found = ip_name_lookup::resolve_addresses(&network, name)?.resolve_next_address()?;
        let Some(IpAddress::Ipv4(address)) = found else { panic!("no address") };
        let socket = create_tcp_socket(IpAddressFamily::Ipv4)?;
        let address = IpSocketAddress::Ipv4(network::Ipv4SocketAddress { port: 80, address });
        socket.start_connect(&network, address)?;
        socket.subscribe().block();
        Ok::<_, network::ErrorCode>((socket.finish_connect()?, socket))
    };
    assert_eq!(connect("none").unwrap_err(), network::ErrorCode::ConnectionRefused);
    assert_eq!(connect("127.0.0.1").unwrap_err(), network::ErrorCode::RemoteUnreachable);

    let listener = create_tcp_socket(IpAddressFamily::Ipv6).unwrap();
    let address = (0, 0, 0, 0, 0, 0, 0, 1);
    let local = network::Ipv6SocketAddress { port: 80, flow_info: 0, address, scope_id: 0 };
    listener.start_bind(&network, IpSocketAddress::Ipv6(local)).unwrap();
    listener.finish_bind().and(listener.start_listen()).and(listener.finish_listen()).unwrap();
    assert!(
        matches!(listener.local_address(), Ok(IpSocketAddress::Ipv6(it)) if it.address == address)
    );
    assert_eq!(listener.accept().unwrap_err(), network::ErrorCode::WouldBlock);
    listener.subscribe().block();
    let (_client, _, output) = listener.accept().unwrap();
    copy(&connect("backend.mesh").unwrap().0.0, &output);
}
