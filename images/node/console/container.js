// One container: what its replicas use and print, its revisions and its routes.

import { act, action } from "./actions.js";
import { source } from "./cluster.js";
import { h } from "./dom.js";
import { bytes, clock, count, nodeName } from "./format.js";
import { linkTo, queryString } from "./route.js";
import { request } from "./session.js";
import { load } from "./store.js";
import {
  badge,
  card,
  data,
  empty,
  facts,
  field,
  form,
  meter,
  note,
  table,
  terminal,
  when,
} from "./widgets.js";

/** @import {Child} from "./dom.js" */
/** @import {Answer} from "./store.js" */
/** @typedef {Reports["/v1/containers"]["containers"][0]} Container */
/** @typedef {Reports["/v1/containers"]["replicas"][0]} Replica */

/** Each replica costs two requests in each round, so the page asks only so many. */
const REPLICAS_MAX = 8;
const ROUND_MS = 2000;
const LINES_MAX = 500;

/**
 * What the page has learnt about a replica. `next` is an offset in its log, and `cpu` a share of a processor.
 * @typedef {{epoch?: number, next: number, restsUntil: number, lines: LogLine[]}} Followed
 * @typedef {Followed & {sample?: Usage & {at: number}, cpu?: number}} Learnt
 */

/**
 * By the names of the replicas.
 * @type {Map<string, Learnt>}
 */
const known = new Map();

const round = () => Math.floor(Date.now() / ROUND_MS);

/** @type {(name: string, report: Reports["/v1/containers"]) => Child} */
export function container(name, report) {
  const back = h("p", {}, h("a", { href: linkTo("containers") }, "All containers"));
  const it = report.containers.find((it) => it.name === name);
  if (!it) return [back, empty("There is no such container.")];
  const replicas = report.replicas.filter(({ replica }) => replica.startsWith(`${name}/`));
  const asked = replicas.filter(({ phase }) => phase !== "reserved").slice(0, REPLICAS_MAX);
  for (const key of known.keys()) if (!asked.some(({ replica }) => replica === key)) known.delete(key);
  const version = `${it.revision} ${it.condition}`;
  /** @type {Answer<ContainerSettings>} */
  const settings = load(source(), `/v1/containers/${name}`, version);
  const revisions = load(source(), `/v1/containers/${name}/revisions`, version);
  return [
    back,
    card(data(name), summary(it, settings.body), controls(it)),
    card(
      "Replicas",
      usageTable(asked, settings.body),
      replicas.length > asked.length &&
        note(`This page shows ${asked.length} of ${replicas.length} replicas.`),
    ),
    card("Output", output(name, asked)),
    card(
      "Revisions",
      when(revisions, (it) => revisionTable(name, it)),
    ),
    card(
      "Routes",
      when(load(source(), "/v1/mesh/config", Math.floor(round() / 5)), (it) => routeTable(name, it)),
    ),
  ];
}

/** @type {(it: Container, settings?: ContainerSettings) => Child} */
function summary(it, settings) {
  return facts({
    Condition: badge(it.condition),
    Ready: `${it.ready} of ${it.wanted}`,
    Problem: it.problem && [it.problem, it.advice && `; ${it.advice}`],
    Schedule: settings?.schedule && data(settings.schedule),
    "Next run": it.next_run_at && new Date(it.next_run_at).toLocaleString(),
    "Outside hosts": settings?.outside_hosts && data(settings.outside_hosts.join(", ")),
    Compiling: settings?.compile === false ? "off" : undefined,
  });
}

/** @type {(path: string, message: string, body?: string) => Promise<string>} */
async function post(path, message, body) {
  await request(source(), path, { method: "POST", body });
  return message;
}

/** @param {Container} it */
function controls({ name, next_run_at }) {
  /** @param {Record<string, string>} values */
  const scale = ({ replicas }) => {
    const body = JSON.stringify({ replicas: Number(replicas) });
    act(`Scale ${name}`, () =>
      post(`/v1/containers/${name}/scale`, `${name} is scaled to ${replicas}.`, body),
    );
  };
  const [verb, message] = next_run_at ? ["Run now", `${name} runs now.`] : ["Restart", `${name} restarts.`];
  return form(
    scale,
    field("Replicas", { name: "replicas", type: "number", min: 0, max: 65535, required: true }),
    h("button", {}, "Scale"),
    action(verb, `${verb} ${name}`, () => post(`/v1/containers/${name}/restart`, message)),
  );
}

/** @param {string} replica */
function recordOf(replica) {
  const record = known.get(replica) ?? { next: 0, lines: [], restsUntil: 0 };
  known.set(replica, record);
  return record;
}

/** @param {string} replica */
function usageOf(replica) {
  const [[name, number], record] = [replica.split("/"), recordOf(replica)];
  /** @param {string} text */
  const take = (text) => {
    const [old, sample] = [record.sample, { ...JSON.parse(text), at: performance.now() }];
    // The count begins again when the program restarts or moves.
    const usedMs = (sample.cpu_us - (old?.cpu_us ?? Number.NaN)) / 1000;
    record.cpu = old && sample.cpu_us !== null && usedMs >= 0 ? usedMs / (sample.at - old.at) : undefined;
    record.sample = sample;
    return sample;
  };
  const path = `/v1/containers/${name}/usage${queryString({ replica: number })}`;
  return load(source(), path, round(), take).body ? record : undefined;
}

/** @type {(replicas: Replica[], settings?: ContainerSettings) => Child} */
function usageTable(replicas, settings) {
  const limit = settings?.resources.memory_bytes;
  const rows = replicas.map((it) => ({ ...it, ...usageOf(it.replica) }));
  return table(
    { label: "Replicas", rows, key: (it) => it.replica, none: empty("No replica has a node.") },
    {
      Replica: (it) => data(it.replica),
      Node: (it) => nodeName(it.node),
      Phase: (it) => badge(it.phase),
      "#Processor": ({ cpu }) => (cpu === undefined ? null : `${(100 * cpu).toFixed(1)} %`),
      "#Memory": ({ sample }) => bytes(sample?.memory_bytes),
      "Of its limit": ({ sample }) =>
        limit && sample?.memory_bytes ? meter(sample.memory_bytes, limit, `of ${bytes(limit)}`) : null,
      "#Instances": ({ sample }) => count(sample?.instances),
      "#Restarts": (it) => count(it.restarts),
      "Last exit": (it) => it.last_exit,
    },
  );
}

/**
 * Fetches what a replica has added to its log.
 * @param {string} replica
 */
function follow(replica) {
  const [[name, number], record] = [replica.split("/"), recordOf(replica)];
  const from = record.next;
  /** @param {string} text */
  const take = (text) => {
    /** @type {{epoch: number, next: number, more: boolean, lines: LogLine[]}} */
    const { epoch, next, more, lines } = JSON.parse(text);
    const isSame = (record.epoch ?? epoch) === epoch;
    const added = lines.map((line, index) => ({ ...line, replica, key: `${epoch} ${from} ${index}` }));
    if (record.next === from) {
      const all = isSame ? [...record.lines, ...added].slice(-LINES_MAX) : [];
      Object.assign(record, { epoch, next: isSame ? next : 0, lines: all });
      if (!more && next > from) record.restsUntil = Date.now() + ROUND_MS;
    }
    return true;
  };
  const path = `/v1/containers/${name}/logs${queryString({ replica: number, from, lines: "true" })}`;
  // An offset of its own makes each page a new request, so a busy program must not set the pace.
  const isResting = record.restsUntil > Date.now();
  const error = isResting ? undefined : load(source(), path, round(), take).error;
  return { error, lines: record.lines };
}

/** @type {(name: string, replicas: Replica[]) => Child} */
function output(name, replicas) {
  const logs = replicas.map(({ replica }) => follow(replica));
  const lines = logs.flatMap((it) => it.lines).sort((a, b) => (a.time ?? "").localeCompare(b.time ?? ""));
  const rows = lines
    .slice(-LINES_MAX)
    .map(({ key, time, replica, trace_id, text }) =>
      h(
        "div.line",
        { key },
        h("span.note", {}, `${clock(time ? Date.parse(time) : null)} `),
        h("b", {}, `${replica}: `),
        h("bdi", {}, text),
        trace_id && [" ", h("a", { href: linkTo("traces", { trace: trace_id }) }, "trace")],
      ),
    );
  const error = logs.find((it) => it.error)?.error;
  return [
    rows.length > 0 ? terminal("Output", rows) : empty("No output yet.", `coterie logs ${name} -f`),
    error && note(error),
  ];
}

/** @type {(name: string, report: {revisions: Revision[]}) => Child} */
function revisionTable(name, { revisions }) {
  const isUpdating = revisions[0]?.state === "updating";
  /** @param {Revision} it */
  const button = ({ revision, state, image_kept }) => {
    if (!image_kept) return "its image is gone";
    if (state !== "previous" && !(state === "current" && isUpdating)) return null;
    const path = `/v1/containers/${name}/rollback${queryString({ revision })}`;
    return action("Roll back", `Roll back to revision ${revision}`, () =>
      post(path, `${name} returns to revision ${revision}.`),
    );
  };
  return table(
    { label: "Revisions", rows: revisions, key: (it) => it.revision },
    {
      "#Revision": (it) => it.revision,
      State: (it) => badge(it.state),
      Image: (it) => shortImage(it.image),
      Replaced: (it) => it.replaced_at && new Date(it.replaced_at).toLocaleString(),
      Action: button,
    },
  );
}

/** @param {string} image */
export const shortImage = (image) =>
  h("span.data", { title: image }, image.replace(/(sha256:.{12}).*/, "$1"));

/** @type {(name: string, config: MeshConfig) => Child} */
function routeTable(name, { routes = {} }) {
  const isOwn = (service = "") => service === name || service.replace(/-\d+$/, "") === name;
  const rows = Object.entries(routes).flatMap(([host, { rules = [] }]) =>
    rules
      .map((rule, index) => ({ host, ...rule, name: rule.name ?? String(index + 1) }))
      .filter(({ backends = [] }) => backends.some(({ service }) => isOwn(service ?? host))),
  );
  const none = empty(`No route table names it. Clients of the mesh reach it as the host ${name}.`);
  return table(
    { label: "Routes", rows, key: (it) => `${it.host} ${it.name}`, none },
    {
      Host: (it) => data(it.host),
      Rule: (it) => data(it.name),
      Matches: (it) => (it.matches?.length ? data(JSON.stringify(it.matches)) : "every request"),
    },
  );
}
