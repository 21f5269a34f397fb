// The replicated log: how far each node is, its snapshot, and the latest entries.

import { current, leader, members, read, source, statusOf, writeCommand } from "./cluster.js";
import { h } from "./dom.js";
import { bytes, count, millis, nodeName, percent, plural } from "./format.js";
import { badge, card, data, empty, facts, meter, note, table, when } from "./widgets.js";

export function raftLog() {
  const legend = ["in a snapshot", "committed", "not committed"].map((text, index) =>
    h("span.legend", {}, h(`i.part${index}`), text),
  );
  return [
    card("Replication", replication(), note(legend)),
    h("div.columns", {}, [
      card(`Disk of node ${source()}`, when(read("/v1/raft/snapshots"), disk)),
      card("Latest entries", when(read("/v1/raft/log"), entriesTable)),
    ]),
  ];
}

function replication() {
  const peers = (leader() && statusOf(leader())?.peers) || [];
  const rows = members().map((id) => ({
    id,
    status: statusOf(id),
    disk: current(id, "/v1/raft/snapshots"),
    peer: peers.find((it) => it.id === id),
  }));
  const last = Math.max(...rows.map(({ status }) => status?.last_index ?? 0));
  const lastOf = (/** @type {typeof rows[0]} */ it) => it.status?.last_index ?? it.peer?.match_index;
  return table(
    { label: "Replication", rows, key: ({ id }) => id },
    {
      Node: ({ id }) => nodeName(id),
      State: ({ id, status, peer }) => {
        if (status?.health !== "healthy") return badge(status?.health ?? "unreachable");
        return badge(id === leader() ? "leader" : (peer?.state ?? status.role));
      },
      Log: ({ status, disk }) => status && logBar(status, disk?.snapshot_index ?? 0, last),
      "#Snapshot": ({ disk }) => count(disk?.snapshot_index),
      "#Committed": ({ status }) => count(status?.commit_index),
      "#Last": (it) => count(lastOf(it)),
      // The leader's figures are from one moment; those of different nodes are up to a second apart.
      "#Behind": ({ peer }) =>
        peer && count(Math.max(0, (statusOf(leader())?.last_index ?? 0) - peer.match_index)),
    },
  );
}

/** @type {(status: Reports["/v1/raft/status"], snapshot: number, last: number) => import("./dom.js").Child} */
function logBar({ commit_index, last_index }, snapshot, last) {
  const parts = [snapshot, commit_index, last_index].map((end, index) =>
    h(`rect.part${index}`, { width: percent(end, last), height: "100%", rx: 3 }),
  );
  return h("svg.bar", { "aria-hidden": true }, parts.reverse());
}

/** @param {Reports["/v1/raft/snapshots"]} it */
function disk(it) {
  const used = `${bytes(it.log_bytes_used)} of ${bytes(it.log_bytes)}`;
  const snapshot = `up to entry ${count(it.snapshot_index)}, ${bytes(it.snapshot_bytes)}`;
  return facts({
    Log: [used, meter(it.log_bytes_used, it.log_bytes, used)],
    Entries: it.last_index >= it.first_index ? `${count(it.first_index)} to ${count(it.last_index)}` : "none",
    Snapshot: it.snapshot_index > 0 ? snapshot : "none yet",
    "Under way": it.under_way,
    "Snapshot every": plural(it.every_entries, "entry", "entries"),
    "Largest possible": bytes(it.snapshot_bytes_max),
    "Since the start": `${it.taken} taken, ${it.installed} received, ${it.abandoned} abandoned`,
    "The last one took": it.last_took_ms !== null && millis(it.last_took_ms),
    "Reading the disk took": millis(it.recovery_ms),
  });
}

/**
 * @param {Reports["/v1/raft/log"]} entries
 * @param {boolean} isBrief
 */
export function entriesTable(entries, isBrief = false) {
  const none = empty("No entries are in memory. Write a key:", writeCommand());
  return table(
    { label: "Log entries", rows: entries.toReversed(), key: (it) => it.index, none, isFeed: true },
    {
      "#Index": (it) => count(it.index),
      ...(isBrief ? {} : { "#Term": (it) => it.term, Kind: (it) => it.kind }),
      Entry: (it) => [data(it.summary || it.kind), " ", !it.is_committed && badge("pending")],
      "#Size": (it) => bytes(it.bytes),
    },
  );
}
