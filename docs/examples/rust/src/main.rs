//! A `wasi:http` component that counts requests, echoes bodies and calls other services.

use std::sync::atomic::{AtomicU64, Ordering};

use wstd::http::{Body, Client, Error, Request, Response, StatusCode};

static COUNT: AtomicU64 = AtomicU64::new(0);

async fn call(service: &str) -> Result<Response<Body>, Error> {
    let request = Request::get(format!("http://{service}/")).body(Body::empty())?;
    let (status, body) = match Client::new().send(request).await {
        Ok(answer) => (answer.status(), answer.into_body()),
        Err(error) => (StatusCode::BAD_GATEWAY, format!("{error}\n").into()),
    };
    Ok(Response::builder().status(status).body(body)?)
}

#[wstd::http_server]
async fn main(request: Request<Body>) -> Result<Response<Body>, Error> {
    let path = request.uri().path();
    if path == "/echo" {
        return Ok(Response::new(request.into_body()));
    }
    if let Some(service) = path.strip_prefix("/call/") {
        return call(service).await;
    }
    let count = COUNT.fetch_add(1, Ordering::Relaxed) + 1;
    Ok(Response::new(format!("request {count}\n").into()))
}
