//! A handler of requests that does what their paths say.

use alloc::format;
use core::sync::atomic::AtomicU32;
use core::sync::atomic::Ordering::Relaxed;

use wasip2::filesystem::types::{DescriptorFlags, OpenFlags, PathFlags};
use wasip2::http::outgoing_handler;
use wasip2::http::types::{
    ErrorCode, Fields, IncomingBody, IncomingRequest, IncomingResponse, OutgoingBody,
    OutgoingRequest, OutgoingResponse, RequestOptions, ResponseOutparam, Scheme,
};
use wasip2::io::streams::StreamError;

use crate::{copy, interfaces, write};

static COUNT: AtomicU32 = AtomicU32::new(1);

#[unsafe(no_mangle)]
extern "C" fn handle(request: u32, out: u32) {
    crate::USED_BYTES.store(0, Relaxed);
    // SAFETY: these are the types of the parameters.
    let (request, out) =
        unsafe { (IncomingRequest::from_handle(request), ResponseOutparam::from_handle(out)) };
    let path = request.path_with_query().unwrap();
    match path[1..].split_once('/').unwrap_or((&path[1..], "")) {
        ("echo", _) => relay(request.consume().unwrap(), begin(out, request.headers().clone())),
        ("silent", _) => core::mem::forget(out),
        ("error", _) => {
            ResponseOutparam::set(out, Err(ErrorCode::InternalError(Some("why".into()))))
        }
        ("dropped", _) => write(&begin(out, Fields::new()).write().unwrap(), "a"),
        ("five", text) => {
            let body =
                begin(out, Fields::from_list(&[("content-length".into(), "5".into())]).unwrap());
            _ = body.write().unwrap().blocking_write_and_flush(text.as_bytes());
            assert_eq!(OutgoingBody::finish(body, None).is_ok(), text.len() == 5);
        }
        ("zeroes", kib) => {
            let body = begin(out, Fields::new());
            let output = body.write().unwrap();
            _ = (0..kib.parse().unwrap())
                .try_for_each(|_: u32| output.blocking_write_zeroes_and_flush(1_024));
            drop(output);
            _ = OutgoingBody::finish(body, None);
        }
        (scheme @ ("http" | "https"), service) => match call(scheme, service, &request) {
            Ok(response) => {
                relay(response.consume().unwrap(), begin(out, response.headers().clone()))
            }
            Err(error) => answer(out, &format!("{error:?}")),
        },
        ("trap", _) => panic!("on purpose"),
        ("exit", _) => wasip2::cli::exit::exit(Err(())),
        ("cut", _) => {
            write(&core::mem::ManuallyDrop::new(begin(out, Fields::new())).write().unwrap(), "a");
            panic!("too late")
        }
        ("spin", _) => loop {
            COUNT.fetch_add(1, Relaxed);
        },
        ("hog", _) => loop {
            core::hint::black_box(alloc::vec![1_u8; 4_096]);
        },
        ("sleep", ms) => {
            let nanos = ms.parse::<u64>().unwrap() * 1_000_000;
            wasip2::clocks::monotonic_clock::subscribe_duration(nanos).block();
            answer(out, "awake");
        }
        ("put", length) => answer(out, &format!("{}", put(length.parse().unwrap()).is_ok())),
        ("increment", _) => answer(out, &interfaces::increment()),
        ("swap", _) => answer(out, &interfaces::swap()),
        ("pages", bucket) => answer(out, &interfaces::pages(bucket)),
        ("large", length) => answer(out, &interfaces::large(length.parse().unwrap())),
        ("grow", _) => answer(out, &format!("pages {}", core::arch::wasm32::memory_grow::<0>(100))),
        _ => answer(out, &format!("request {}", COUNT.fetch_add(1, Relaxed))),
    }
}

/// Replaces the value of a key, in the pieces in which the C library writes it.
fn put(length: usize) -> Result<(), StreamError> {
    let (root, _) = wasip2::filesystem::preopens::get_directories().remove(0);
    let how = OpenFlags::CREATE | OpenFlags::TRUNCATE;
    let key = root.open_at(PathFlags::empty(), "kv/key", how, DescriptorFlags::WRITE).unwrap();
    let (output, piece) = (key.write_via_stream(0).unwrap(), alloc::vec![7; 4_096]);
    let mut sizes = (0..length).step_by(piece.len()).map(|done| piece.len().min(length - done));
    sizes.try_for_each(|size| output.blocking_write_and_flush(&piece[..size]))
}

fn begin(out: ResponseOutparam, fields: Fields) -> OutgoingBody {
    let response = OutgoingResponse::new(Fields::from_list(&fields.entries()).unwrap());
    let body = response.body().unwrap();
    ResponseOutparam::set(out, Ok(response));
    body
}

/// Finishes the body before it sets the response.
fn answer(out: ResponseOutparam, text: &str) {
    let response = OutgoingResponse::new(Fields::new());
    let body = response.body().unwrap();
    write(&body.write().unwrap(), text);
    OutgoingBody::finish(body, None).unwrap();
    ResponseOutparam::set(out, Ok(response));
}

fn relay(from: IncomingBody, to: OutgoingBody) {
    copy(&from.stream().unwrap(), &to.write().unwrap());
    let trailers = IncomingBody::finish(from);
    trailers.subscribe().block();
    if let Ok(trailers) = trailers.get().unwrap().unwrap() {
        _ = OutgoingBody::finish(to, trailers);
    }
}

fn call(
    scheme: &str,
    service: &str,
    original: &IncomingRequest,
) -> Result<IncomingResponse, ErrorCode> {
    let request = OutgoingRequest::new(Fields::new());
    let options = RequestOptions::new();
    request.set_method(&original.method()).unwrap();
    request.set_scheme(Some(&Scheme::Other(scheme.into()))).unwrap();
    request.set_authority(Some(service)).unwrap();
    options.set_connect_timeout(Some(1_000_000_000)).unwrap();
    let body = request.body().unwrap();
    let future = outgoing_handler::handle(request, Some(options))?;
    relay(original.consume().unwrap(), body);
    future.subscribe().block();
    future.get().unwrap().unwrap()
}
