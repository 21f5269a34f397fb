// A wasi:http component that greets, echoes bodies and calls other services.

async function call(service) {
  try {
    const answer = await fetch(`http://${service}/`);
    return new Response(await answer.arrayBuffer(), { status: answer.status });
  } catch (error) {
    return new Response(`${error}\n`, { status: 502 });
  }
}

async function route(request) {
  const path = new URL(request.url).pathname;
  if (path === "/echo") return new Response(await request.arrayBuffer());
  if (path.startsWith("/call/")) return call(path.slice("/call/".length));
  return new Response("hello\n");
}

addEventListener("fetch", (event) => event.respondWith(route(event.request)));
