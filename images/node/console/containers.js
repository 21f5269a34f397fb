// Containers, the nodes that their replicas run on, and migrations.

import { action, isRunning } from "./actions.js";
import { read, source, statusOf } from "./cluster.js";
import { container, shortImage } from "./container.js";
import { h } from "./dom.js";
import { bytes, count, micros, nodeName } from "./format.js";
import { linkTo, parameter, queryString } from "./route.js";
import { request } from "./session.js";
import { load } from "./store.js";
import { badge, card, data, empty, facts, meter, table, toneOf, when } from "./widgets.js";

/** @typedef {Reports["/v1/containers"]["replicas"][0]} Replica */

/** The answer comes when the migration has ended. */
const MIGRATION_MS = 120_000;

export function containers() {
  return when(read("/v1/containers"), ({ containers, replicas }) => {
    if (parameter("name")) return container(parameter("name"), { containers, replicas });
    const migrations = when(read("/v1/schedule/migrations"), (it) => migrationTable(it, replicas[0]));
    if (containers.length === 0) {
      const none = empty(
        "No containers yet. Run a WebAssembly program:",
        "coterie run server.wasm --name hello",
      );
      return [card("Containers", none), card("Migrations", migrations)];
    }
    /** @type {import("./store.js").Answer<{nodes: ScheduleNode[]}>} */
    const room = load(source(), "/v1/schedule/nodes", statusOf(source())?.commit_index);
    const placement = when(room, ({ nodes }) =>
      h(
        "div.grid",
        {},
        nodes.map((it) => host(it, replicas)),
      ),
    );
    return [
      card("Containers", containerTable(containers)),
      card("Placement", placement),
      card("Replicas", replicaTable(replicas)),
      card("Migrations", migrations),
    ];
  });
}

/** @param {Reports["/v1/containers"]["containers"]} rows */
function containerTable(rows) {
  return table(
    { label: "Containers", rows, key: (it) => it.name },
    {
      Container: ({ name }) => h("a", { href: linkTo("containers", { name }) }, data(name)),
      Condition: (it) => badge(it.condition),
      "#Ready": (it) => `${it.ready} of ${it.wanted}`,
      "#Revision": (it) => it.revision,
      Image: (it) => shortImage(it.image),
      Problem: (it) => [it.problem, it.advice && `; ${it.advice}`],
    },
  );
}

/** @type {(it: ScheduleNode, replicas: Replica[]) => import("./dom.js").Child} */
function host(it, replicas) {
  /** @type {(all: number, free: number, format: (value: number) => string) => import("./dom.js").Child} */
  const use = (all, free, format) => {
    const text = `${format(all - free)} of ${format(all)}`;
    return [text, meter(all - free, all, text)];
  };
  const chips = replicas
    .filter(({ node }) => node === it.node)
    .map(({ replica, phase }) =>
      h("li.badge", { key: replica, class: toneOf(phase), title: phase }, replica),
    );
  return h(
    "article.panel",
    { key: it.node },
    h("h3", {}, `Node ${it.node} `, !it.live && badge("unreachable"), it.draining && badge("draining")),
    facts({
      CPU: use(it.cpu_millis, it.cpu_free_millis, (millis) => `${millis / 10} %`),
      Memory: use(it.memory_bytes, it.memory_free_bytes, bytes),
      GPUs: it.gpus > 0 && use(it.gpus * 1000, it.gpu_free_millis, (millis) => String(millis / 1000)),
      Labels: it.labels && data(it.labels),
    }),
    h("ul.chips", { "aria-label": `Replicas on node ${it.node}` }, chips),
  );
}

/** @param {Replica[]} rows */
function replicaTable(rows) {
  return table(
    { label: "Replicas", rows, key: (it) => it.replica, none: empty("No replica has a node.") },
    {
      Replica: (it) => data(it.replica),
      Node: (it) => [nodeName(it.node), it.moving_to && ` → ${nodeName(it.moving_to)}`],
      Phase: (it) => badge(it.moving_to ? "migrating" : it.phase),
      Action: (it) => [migrateButton(it), " ", restartButton(it)],
      "#Revision": (it) => it.revision,
      "#Restarts": (it) => count(it.restarts),
      "Last exit": (it) => it.last_exit,
      When: (it) => it.last_exit_at && new Date(it.last_exit_at).toLocaleString(),
    },
  );
}

/** @param {Replica} it */
function restartButton({ replica, phase }) {
  const [name, number] = replica.split("/");
  if (["draining", "nominated", "reserved"].includes(phase)) return null;
  return action("Restart", `Restart ${replica}`, async () => {
    const path = `/v1/containers/${name}/restart${queryString({ replica: number })}`;
    await request(source(), path, { method: "POST" });
    return `${replica} restarts.`;
  });
}

/** @param {Replica} it */
function migrateButton({ replica, phase }) {
  const [name, number] = replica.split("/");
  const label = `Migrate ${replica}`;
  if (phase !== "healthy" && phase !== "running" && !isRunning(label)) return null;
  return action("Migrate", label, async () => {
    const path = `/v1/containers/${name}/migrate${queryString({ replica: number })}`;
    const moved = JSON.parse(await request(source(), path, { method: "POST", timeoutMs: MIGRATION_MS }));
    return `Moved ${replica} to node ${moved.to}. It paused for ${micros(moved.pause_us)}.`;
  });
}

/** @type {(report: Reports["/v1/schedule/migrations"], example?: Replica) => import("./dom.js").Child} */
function migrationTable({ in_progress, ended }, example) {
  const rows = [...in_progress, ...ended.toReversed()];
  const none = empty("No migrations yet.", example && `coterie migrate ${example.replica}`);
  return table(
    { label: "Migrations", rows, key: (it) => rows.length - rows.indexOf(it), none },
    {
      Replica: (it) => data(it.replica),
      Path: (it) => `${nodeName(it.from)} → ${nodeName(it.to)}`,
      Reason: (it) => it.reason,
      Result: (it) => badge(it.result ?? "migrating"),
      "#Pause": (it) => micros(it.pause_us),
      "#Took": (it) => micros(it.duration_us),
      "#Copied": (it) => bytes(it.sent_bytes),
      "#Rounds": (it) => count(it.rounds),
    },
  );
}
