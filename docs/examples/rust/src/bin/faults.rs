//! A `wasi:http` component whose requests wait, stream, panic or never end, to try a pool of instances with.

use futures_lite::stream;
use wstd::http::{Body, Client, Error, Request, Response};
use wstd::task::sleep;
use wstd::time::Duration;

/// One event each second, for ever.
fn events() -> Body {
    Body::from_stream(stream::unfold(1, async |number| {
        sleep(Duration::from_secs(1)).await;
        Some((format!("data: {number}\n\n"), number + 1))
    }))
}

#[wstd::http_server]
async fn main(request: Request<Body>) -> Result<Response<Body>, Error> {
    let path = request.uri().path();
    match path[1..].split_once('/').unwrap_or((&path[1..], "")) {
        ("panic", _) => panic!("this request was asked to panic"),
        ("loop", _) => loop {
            std::hint::spin_loop();
        },
        ("events", _) => return Ok(Response::new(events())),
        ("wait", _) => _ = sleep(Duration::from_secs(1)).await,
        ("call", service) => {
            let call = Request::get(format!("http://{service}/")).body(Body::empty())?;
            return Ok(Response::new(Client::new().send(call).await?.into_body()));
        }
        ("store", length) => std::fs::write("/kv/value", "x".repeat(length.parse()?))?,
        _ => {}
    }
    Ok(Response::new("done\n".into()))
}
