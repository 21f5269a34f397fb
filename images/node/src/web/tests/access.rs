//! Tests of the token, of origins, and of the files of the console.

use super::{BEARER, TOKEN, ask, with_token};
use crate::settings::RESP_PORT;
use crate::tests::world::{World, statuses};
use crate::web::files::FILES;
use crate::web::routes;

const PAGE: &str = "Host: 127.0.0.1:8101\r\nOrigin: http://127.0.0.1:8101\r\n";
const URLS: &str = "coterie.urls=http://127.0.0.1:{8100+id}";
const BROWSER: &str = "User-Agent: Mozilla/5.0\r\nAccept-Language: en\r\n";

#[test]
fn changes_by_browsers_need_the_token() {
    let mut world = World::with(&with_token(URLS));
    for (method, path) in routes().filter(|(method, _)| *method != "GET") {
        let (status, header, _) = ask(&mut world, &format!("{method} {path}"), PAGE, "x");
        assert!(status == 401 && header.contains("WWW-Authenticate: Bearer"), "{method} {path}");
    }
    let mut put = |fields: &str| ask(&mut world, "PUT /v1/kv/a", fields, "b").0;
    assert_eq!(put("Sec-Fetch-Site: same-origin\r\n"), 401);
    for wrong in ["Bearer", "Bearer x", &format!("Basic {TOKEN}"), &format!("Bearer {TOKEN}0")] {
        assert_eq!(put(&format!("{PAGE}Authorization: {wrong}\r\n")), 401, "{wrong}");
    }
    assert_eq!(ask(&mut world, "GET /v1/kv/a", PAGE, "").0, 404, "nothing was written");
    // The last two are from the `fetch` of Node.js, and from behind a proxy with passwords of its own.
    let page = format!("{PAGE}{BEARER}");
    for fields in [&page, "", "Sec-Fetch-Mode: cors\r\n", "Authorization: Basic YTpi\r\n"] {
        assert_eq!(ask(&mut world, "PUT /v1/kv/a", fields, "b").0, 200, "{fields}");
    }
    let mut may_write =
        |fields| ask(&mut world, "GET /v1/console", fields, "").2.contains("\"may_write\":true");
    assert_eq!([may_write(&page), may_write(PAGE)], [true, false]);
}

#[test]
fn a_closed_node_shows_only_its_health_and_the_page() {
    let mut world = World::with(&with_token("coterie.http=token"));
    for (method, path) in routes().chain([("GET", "/console/main.js"), ("GET", "/%76%31/log")]) {
        let is_public = ["/", "/healthz", "/livez", "/readyz", "/console/main.js"].contains(&path);
        let status = ask(&mut world, &format!("{method} {path}"), "", "").0;
        assert_eq!(status, if is_public { 200 } else { 401 }, "{method} {path}");
    }
    assert_eq!(ask(&mut world, "GET /console/../v1/log", "", "").0, 404);
    assert_eq!(ask(&mut world, "GET /metrics", BEARER, "").0, 200);
    let connection = world.connect();
    let waiting = "PUT /v1/kv/a HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 9\r\n\r\n";
    assert_eq!(statuses(&world.send(connection, waiting)), ["401"]);
    let connection = world.connect();
    let two = format!("GET /v1/log HTTP/1.1\r\n{BEARER}\r\nGET /v1/log HTTP/1.1\r\n\r\n");
    assert_eq!(statuses(&world.send(connection, &two)), ["200", "401"], "each request needs it");
}

#[test]
fn foreign_pages_are_refused_even_with_the_token() {
    let mut world = World::with(&with_token(URLS));
    // The third is the port of the mesh, where backends serve pages; the fourth is that of no member.
    let foreign = "null http://evil.example http://127.0.0.1:9101 http://127.0.0.1:8102 \
        http://127.0.0.1:8101.evil.example http://127.0.0.1:81010 http://127.0.0.1:8101/ ";
    for origin in foreign.split(' ') {
        let fields = format!("Host: 127.0.0.1:8101\r\nOrigin: {origin}\r\n{BEARER}");
        for request in ["GET /v1/log", "OPTIONS /v1/shell", "PUT /v1/kv/a"] {
            let (status, header, _) = ask(&mut world, request, &fields, "");
            assert!(status == 403 && !header.contains("Access-Control"), "{origin}: {header}");
        }
    }
    let mut from_elsewhere = |purpose: &str| {
        let fields = format!("Sec-Fetch-Site: cross-site\r\nSec-Fetch-Dest: {purpose}\r\n");
        ask(&mut world, "GET /v1/log", &fields, "").0
    };
    assert_eq!(
        ["script", "image", "iframe", "document"].map(&mut from_elsewhere),
        [403, 403, 403, 200]
    );
}

#[test]
fn the_page_of_another_member_may_ask() {
    let mut world = World::with(&with_token(&format!(
        "{URLS} coterie.id=1 coterie.peers=1,3 coterie.http=token"
    )));
    for origin in ["http://127.0.0.1:8103", "http://localhost:8103"] {
        let fields = format!("Host: 127.0.0.1:8101\r\nOrigin: {origin}\r\n");
        let allowed = format!("Access-Control-Allow-Origin: {origin}\r\n");
        let (status, header, _) = ask(&mut world, "OPTIONS /v1/shell", &fields, "");
        assert!(
            status == 200 && header.contains(&allowed) && header.contains("Headers: authorization")
        );
        let (status, header, _) = ask(&mut world, "GET /v1/log", &fields, "");
        assert!(status == 401 && header.contains(&allowed), "the page can read why: {header}");
    }
    let nodes = r#""nodes":[{"id":1,"url":"http://127.0.0.1:8101"},{"id":3,"url":"http://127.0.0.1:8103"}]"#;
    assert!(ask(&mut world, "GET /v1/console", BEARER, "").2.contains(nodes));
}

#[test]
fn a_browser_needs_the_token_for_a_name_that_a_stranger_may_own() {
    let mut world = World::with(&with_token("coterie.urls=http://node{id}.example"));
    let mut get = |host: &str, rest: &str| {
        ask(&mut world, "GET /v1/log", &format!("Host: {host}\r\n{rest}"), "").0
    };
    for host in ["localhost:1", "192.0.2.1", "[::1]:8101", "node1.example"] {
        assert_eq!(get(host, BROWSER), 200, "{host}");
    }
    for host in ["rebound.example:8101", "127.0.0.1.example", "localhost.example"] {
        assert_eq!(
            [get(host, BROWSER), get(host, &format!("Origin: http://{host}\r\n"))],
            [403, 403]
        );
        assert_eq!([get(host, ""), get(host, &format!("{BROWSER}{BEARER}"))], [200, 200]);
    }
}

#[test]
fn a_stored_page_is_not_rendered() {
    let mut world = World::start();
    ask(&mut world, "PUT /v1/kv/a.html", "Content-Type: text/html\r\n", "<script>1</script>");
    let (_, header, _) =
        ask(&mut world, "GET /v1/kv/a.html", &format!("{BROWSER}Accept: text/html\r\n"), "");
    for part in ["Content-Type: application/octet-stream", "nosniff", "; sandbox"] {
        assert_eq!(header.matches(part).count(), 1, "{header}");
    }
}

#[test]
fn a_browser_cannot_send_redis_commands() {
    let mut world = World::start();
    for method in ["POST", "GET", "OPTIONS"] {
        let connection = world.connect_many(RESP_PORT, 1)[0];
        world.send(connection, &format!("{method} / HTTP/1.1\r\nHost: a\r\n\r\nSET a b\r\n"));
        assert!(world.is_closed(connection));
    }
    assert_eq!(ask(&mut world, "GET /v1/kv/a", "", "").0, 404);
}

#[test]
fn the_files_of_the_console_are_served_as_they_are() {
    let mut world = World::with(URLS);
    for file in FILES {
        let request = format!("GET /console/{}", file.name);
        let (_, header, body) = ask(&mut world, &request, PAGE, "");
        assert_eq!(body.as_bytes(), file.content);
        let kind = match file.name.rsplit('.').next() {
            Some("js") => "text/javascript",
            Some("css") => "text/css",
            Some("svg") => "image/svg+xml",
            _ => "text/html",
        };
        assert!(header.contains(&format!("Content-Type: {kind}")) && header.contains("nosniff"));
        let tag = header.lines().find_map(|line| line.strip_prefix("ETag: ")).unwrap();
        assert_eq!(ask(&mut world, &request, &format!("If-None-Match: {tag}\r\n"), "").0, 304);
    }
    let (_, header, page) =
        ask(&mut world, "GET /", &format!("{BROWSER}Accept: text/html,*/*\r\n"), "");
    assert!(page.contains("<html") && !header.contains("sandbox") && !header.contains("unsafe"));
    assert!(header.contains("connect-src 'self' http://127.0.0.1:8101 http://127.0.0.1:8102 "));
    assert!(ask(&mut world, "GET /", "Accept: */*\r\n", "").2.starts_with("Coterie node 1:"));
    assert_eq!(ask(&mut world, "GET /console/none.js", "", "").0, 404);
    assert_eq!(ask(&mut world, "PUT /console/main.js", "", "").0, 405);
}
