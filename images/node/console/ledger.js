// The ledger: its group, the verification of a node's copy, and the latest entries.

import { act, action, isRunning } from "./actions.js";
import { read, source } from "./cluster.js";
import { h } from "./dom.js";
import { bytes, count, nodeName, plural } from "./format.js";
import { linkWith, parameter } from "./route.js";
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
  shortDigest,
  table,
  tile,
  when,
} from "./widgets.js";

/** @typedef {Reports["/v1/ledger"]} Status */

const PAGE = 10;
const SHOWN_CHARACTERS = 200;
/** Each entry takes a request, so the list follows a busy ledger only this often. */
const FOLLOW_MS = 3000;

let newest = { position: 0, at: 0 };

export function ledger() {
  return when(read("/v1/ledger"), (status) => {
    if (status.state === "off")
      return empty(`Node ${status.id} takes no part in the ledger: ${status.reason}`);
    if (status.primary === null) return empty(`Node ${status.id} is not a replica now: ${status.state}`);
    const verification = when(read("/v1/ledger/verify"), (report) => verified(report, status));
    return [
      h("dl.tiles", {}, [
        tile("Entries", count(status.entries), ["head ", shortDigest(status.head)]),
        tile("Primary", `Node ${status.primary}`, `view ${status.view}`),
        tile("Quorum", `${status.quorum} of ${status.replicas}`, `${status.liars} may be faulty`),
        tile("Proven liars", status.proven_liars ?? "None", plural(status.bad_signatures, "bad signature")),
      ]),
      h("div.columns", {}, [
        card(`Verification on node ${status.id}`, verification),
        card(`Copy of node ${status.id}`, copy(status)),
      ]),
      card("Entries", appendForm(), entries(status.entries)),
    ];
  });
}

/** @type {(report: Reports["/v1/ledger/verify"], status: Status) => import("./dom.js").Child} */
function verified(report, status) {
  const again = async () => {
    await request(source(), "/v1/ledger/verify", { method: "POST" });
    return "The verification has started.";
  };
  const progress = `${count(report.records)} of ${plural(report.of, "record")}`;
  const newer = report.state === "verified" ? status.entries - report.entries : 0;
  return [
    facts({
      State: badge(report.state),
      Progress: [progress, meter(report.records, report.of, progress)],
      Covers: `${plural(report.entries, "entry", "entries")} in ${plural(report.blocks, "block")}`,
      "Not covered": newer > 0 && plural(newer, "newer entry", "newer entries"),
      "Absent blocks": report.absent > 0 && count(report.absent),
      Fault: report.fault,
    }),
    action("Verify again", "Verify again", again),
  ];
}

/** @param {Status} status */
function copy(status) {
  const used = `${bytes(status.disk_bytes_used)} of ${bytes(status.disk_bytes)}`;
  return facts({
    State: [badge(status.state), " ", status.reason],
    Replicas: `${status.members} (epoch ${status.epoch})`,
    "Stored entries": status.stored,
    "Missing blocks": status.missing_blocks > 0 && count(status.missing_blocks),
    "Damaged records": status.damaged_records > 0 && count(status.damaged_records),
    Disk: [used, meter(status.disk_bytes_used, status.disk_bytes, used)],
    Batches: `${count(status.number)}, ${count(status.decided_fast)} in one phase`,
    Waiting: count(status.waiting),
    "Bad signatures from": status.bad_signatures_from,
  });
}

function appendForm() {
  /** @type {Parameters<typeof form>[0]} */
  const append = ({ entry }, element) =>
    act("append", async () => {
      const { seq } = JSON.parse(await request(source(), "/v1/ledger", { method: "POST", body: entry }));
      element.reset();
      return `Appended as entry ${seq}.`;
    });
  return form(
    append,
    field("New entry, which can never be removed", { name: "entry", required: true }),
    h("button.primary", { "aria-disabled": isRunning("append") }, "Append"),
  );
}

/** @param {number} total */
function entries(total) {
  const isSmallStep = Math.abs(total - newest.position) === 1 && Date.now() - newest.at > FOLLOW_MS / 10;
  if (total !== newest.position && (isSmallStep || Date.now() - newest.at > FOLLOW_MS)) {
    newest = { position: total, at: Date.now() };
  }
  const top = Math.max(0, Math.min(Number.parseInt(parameter("from"), 10) || total, newest.position));
  const rows = Array.from({ length: Math.min(PAGE, top) }, (_, index) => {
    /** @type {import("./store.js").Answer<LedgerEntry>} */
    const answer = load(source(), `/v1/ledger/${top - index}`);
    return { position: top - index, ...answer };
  });
  const none = empty("The ledger is empty.", `coterie sh ${source()} 'ledger append "first entry"'`);
  return [
    table(
      { label: "Ledger entries", rows, key: (it) => it.position, none, isFeed: true },
      {
        "#Position": (it) => count(it.position),
        Entry: ({ body, error }) => (body ? data(shorten(body.entry ?? `0x${body.entry_hex}`)) : error),
        Digest: ({ body }) => body && shortDigest(body.digest),
        "Signed by": ({ body }) => body?.certificate.signers.join(", "),
        Through: ({ body }) => nodeName(body?.gateway),
      },
    ),
    note(
      parameter("from") && h("a", { href: linkWith({ from: "" }) }, "Latest entries"),
      " ",
      top > PAGE && h("a", { href: linkWith({ from: top - PAGE }) }, "Older entries"),
    ),
  ];
}

/** @param {string} text */
const shorten = (text) => (text.length > SHOWN_CHARACTERS ? `${text.slice(0, SHOWN_CHARACTERS)}…` : text);
