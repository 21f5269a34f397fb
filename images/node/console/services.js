// The service mesh: services, the health of their instances, and canaries.

import { read, source } from "./cluster.js";
import { h } from "./dom.js";
import { count, micros, plural } from "./format.js";
import { linkWith, parameter } from "./route.js";
import { badge, card, data, empty, meter, note, table, when } from "./widgets.js";

/** @typedef {Reports["/v1/mesh/canaries"]["canaries"][0]} Canary */

export function services() {
  const only = parameter("service");
  const health = read(only ? /** @type {"/v1/mesh/health"} */ (healthOf(only)) : "/v1/mesh/health");
  const panicking = health.body?.in_panic.map(({ service }) => service) ?? [];
  const all = only && h("a", { href: linkWith({ service: "" }) }, "Show all");
  return [
    card(
      "Services",
      when(read("/v1/mesh/services"), ({ services }) => serviceTable(services, panicking)),
    ),
    card("Canaries", when(read("/v1/mesh/canaries"), canaries)),
    card(only ? ["Instances of ", data(only), " ", all] : "Instances", when(health, instances)),
  ];
}

/** @param {string} service a DNS label; anything else in the address must not spoil the shared stream */
const healthOf = (service) => `/v1/mesh/health/${service.replace(/[^a-z0-9-]/g, "-").slice(0, 63)}`;

/** @type {(rows: Reports["/v1/mesh/services"]["services"], panicking: string[]) => import("./dom.js").Child} */
function serviceTable(rows, panicking) {
  const none = empty("No services yet. Apply a mesh file, or run a container:", "coterie apply mesh.toml");
  const health = (/** @type {typeof rows[0]} */ { available, instances }) => {
    if (instances === 0) return "empty";
    return available === instances ? "healthy" : available > 0 ? "degraded" : "unhealthy";
  };
  return [
    table(
      { label: "Services", rows, key: (it) => it.name, none },
      {
        Service: ({ name }) => h("a", { href: linkWith({ service: name }) }, data(name)),
        Health: (it) => [badge(health(it)), " ", panicking.includes(it.name) && badge("panic")],
        "#Available": (it) => `${it.available} of ${it.instances}`,
        Protocol: (it) => (it.port ? `${it.protocol}, port ${it.port}` : it.protocol),
        Balancing: (it) => it.balancing.replaceAll("_", " "),
        "#Requests": (it) => count(it.requests),
        "#Failed": (it) => count(it.failed),
      },
    ),
    rows.length > 0 && note(`Requests are those that went through node ${source()}.`),
  ];
}

/** @param {Reports["/v1/mesh/health"]} report */
function instances({ instances: rows, not_listed }) {
  return [
    table(
      { label: "Instances", rows, key: (it) => `${it.service} ${it.id}`, none: empty("No instances.") },
      {
        Instance: (it) => data(`${it.service}/${it.id}`),
        Address: (it) => data(it.address),
        Health: (it) => badge(it.health),
        Breaker: (it) => badge(it.breaker),
        "#Active": (it) => count(it.active),
        "#Requests": (it) => count(it.requests),
        "#Errors": (it) => count(it.errors),
        Note: (it) => it.note,
      },
    ),
    not_listed > 0 && note(`${plural(not_listed, "more instance")}: choose a service to see its own.`),
  ];
}

/** @param {Reports["/v1/mesh/canaries"]} report */
function canaries({ canaries }) {
  if (canaries.length > 0) return h("div.grid", {}, canaries.map(canary));
  return empty("No release is under way. Add [canaries.NAME] to a mesh file:", "coterie apply mesh.toml");
}

/** @param {Canary} release */
function canary({ name, phase, percent, verdict, evidence, canary: { steps, to } }) {
  const target = [to.service, ...Object.entries(to.metadata).map((pair) => pair.join("="))];
  const plan = steps.map((step, index) => {
    const isCurrent = evidence?.step === index + 1;
    const time = isCurrent
      ? `${Math.min(evidence.seconds, step.seconds)} of ${step.seconds} s`
      : `${step.seconds} s`;
    return h("li.badge", { class: isCurrent && "busy" }, `${step.percent} %, ${time}`);
  });
  const rows = evidence ? Object.entries({ baseline: evidence.baseline, canary: evidence.canary }) : [];
  return h(
    "article.panel",
    { key: name },
    h("h3", {}, data(name), " ", badge(phase)),
    h("p", {}, h("strong", {}, `${percent} %`), " to ", data(target.filter(Boolean).join(" "))),
    meter(percent, 100, `${percent} % of the requests`),
    h("ol.chips", { "aria-label": "Steps" }, plan),
    table(
      { label: `Evidence for ${name}`, rows, key: ([side]) => side },
      {
        Side: ([side]) => side,
        "#Requests": ([, it]) => count(it.requests),
        "#Errors": ([, it]) => count(it.errors),
        "#p99": ([, it]) => micros(it.requests > 0 ? it.p99_us : null),
      },
    ),
    note(verdict),
  );
}
