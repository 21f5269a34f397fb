// The fields of the node's reports that the console uses. docs/openapi.yaml describes all of them.

type Numbers<Name extends string> = Record<Name, number>;
type MaybeNumbers<Name extends string> = Record<Name, number | null>;
type Texts<Name extends string> = Record<Name, string>;
type MaybeTexts<Name extends string> = Record<Name, string | null>;

type Gathered = { missing_nodes: number[]; truncated: boolean };
type Attributes = { attributes: Record<string, unknown> };
type Side = Numbers<"requests" | "errors" | "p99_us">;

type ContainerSettings = {
  schedule?: string;
  outside_hosts?: string[];
  compile?: boolean;
  resources: Numbers<"memory_bytes">;
};
type Usage = MaybeNumbers<"cpu_us" | "memory_bytes" | "instances">;
type LogLine = Texts<"text" | "replica" | "key"> & MaybeTexts<"time" | "trace_id">;
type Revision = Texts<"state" | "image"> & {
  revision: number;
  replaced_at: string | null;
  image_kept: boolean;
};
type Rule = { name?: string; matches?: unknown[]; backends?: { service?: string }[] };
type MeshConfig = { routes?: Record<string, { rules?: Rule[] }> };

type Migration = Texts<"replica" | "reason"> &
  MaybeNumbers<"from" | "to"> &
  Partial<Texts<"result"> & MaybeNumbers<"rounds" | "sent_bytes" | "duration_us" | "pause_us">>;

type Span = Texts<"name" | "service"> &
  Numbers<"depth" | "start_ns" | "duration_ns"> &
  Attributes & {
    node: number | null;
    error: string | null;
    follows_from: boolean;
    events: ({ name: string; time_ns: number } & Attributes)[];
  };

type Trace = Gathered & {
  start_unix_ns: string;
  duration_ns: number;
  clock_error_ns: number | null;
  spans: Span[];
};

type LedgerEntry = Texts<"digest" | "entry_hex"> & {
  entry: string | null;
  gateway: number | null;
  certificate: { signers: number[] };
};

type ScheduleNode = Numbers<
  "node" | "cpu_millis" | "cpu_free_millis" | "memory_bytes" | "memory_free_bytes"
> &
  Numbers<"gpus" | "gpu_free_millis"> & { live: boolean; draining: boolean; labels: string | null };

interface Reports {
  "/v1/console": {
    node: number;
    http: "open" | "token";
    may_write: boolean;
    has_token: boolean;
    nodes: { id: number; url: string }[];
  };
  "/v1/links": {
    is_disconnected: boolean;
    uptime_ms: number;
    peers: (Numbers<"id" | "resent" | `${"bytes" | "frames"}_${"sent" | "received"}`> & {
      state: string;
      rtt_us: number | null;
    })[];
  };
  "/v1/log": (Numbers<"number" | "at_ms"> & Texts<"level" | "service" | "text">)[];
  "/v1/processors": {
    uptime_ms: number;
    processors: (Numbers<"processor" | "busy_ms" | "jobs" | "flows"> &
      MaybeNumbers<"queue" | "received" | "passed">)[];
  };
  "/v1/raft/status": Texts<"role" | "health"> &
    Numbers<"term" | "commit_index" | "last_index"> & {
      leader: number | null;
      health_reason: string | null;
      warnings: string | null;
      peers: { id: number; match_index: number; state: string; silent_ms: number | null }[];
    };
  "/v1/raft/nodes": { id: number; membership: string; heard_ms_ago: number | null }[];
  "/v1/raft/elections": (Numbers<"term" | "candidate" | "started_ms"> &
    MaybeNumbers<"duration_ms" | "votes"> &
    Texts<"outcome">)[];
  "/v1/raft/log": (Numbers<"index" | "term" | "bytes"> &
    Texts<"kind" | "summary"> & { is_committed: boolean })[];
  "/v1/raft/snapshots": Numbers<
    "snapshot_index" | "snapshot_bytes" | "snapshot_bytes_max" | "every_entries"
  > &
    Numbers<
      "taken" | "abandoned" | "installed" | "first_index" | "last_index" | "log_bytes_used" | "log_bytes"
    > &
    MaybeNumbers<"last_took_ms" | "recovery_ms"> &
    MaybeTexts<"under_way">;
  "/v1/ledger": Numbers<"id" | "replicas" | "liars" | "quorum" | "view" | "primary" | "number" | "entries"> &
    Numbers<"decided_fast" | "waiting" | "bad_signatures" | "disk_bytes_used" | "disk_bytes"> &
    Numbers<"missing_blocks" | "damaged_records" | "epoch"> &
    Texts<"members"> &
    MaybeTexts<"reason" | "head" | "stored" | "proven_liars" | "bad_signatures_from"> &
    Texts<"state">;
  "/v1/ledger/verify": Numbers<"records" | "of" | "blocks" | "entries" | "absent"> &
    Texts<"state"> &
    MaybeTexts<"fault">;
  "/v1/mesh/services": {
    services: (Texts<"name" | "protocol" | "balancing"> &
      Numbers<"instances" | "available" | "requests" | "failed"> &
      MaybeNumbers<"port">)[];
  };
  "/v1/mesh/health": {
    not_listed: number;
    in_panic: { service: string }[];
    instances: (Texts<"service" | "id" | "address" | "health" | "breaker"> &
      Numbers<"active" | "requests" | "errors"> &
      MaybeTexts<"note">)[];
  };
  "/v1/mesh/canaries": {
    canaries: (Texts<"name" | "phase" | "verdict"> & {
      percent: number;
      evidence: { step: number; seconds: number; baseline: Side; canary: Side } | null;
      canary: {
        steps: Numbers<"percent" | "seconds">[];
        to: { service?: string | null; metadata: Record<string, string> };
      };
    })[];
  };
  "/v1/containers": {
    containers: (Texts<"name" | "image" | "condition"> &
      Numbers<"revision" | "ready" | "wanted"> &
      MaybeTexts<"problem" | "advice" | "next_run_at">)[];
    replicas: (Texts<"replica" | "phase"> &
      Numbers<"node" | "revision" | "restarts"> &
      MaybeTexts<"last_exit" | "last_exit_at"> &
      MaybeNumbers<"moving_to">)[];
  };
  "/v1/schedule/migrations": { in_progress: Migration[]; ended: Migration[] };
  "/v1/traces": Gathered & {
    traces: (Texts<"trace_id" | "operation" | "service"> &
      Numbers<"duration_ns" | "age_ms"> &
      MaybeTexts<"method" | "path"> &
      MaybeNumbers<"node" | "status"> & { error: boolean })[];
  };
  "/v1/tracing/latency": Gathered & {
    operations: (Numbers<"n" | "errors" | "p50_ns" | "p90_ns" | "p99_ns" | "p999_ns"> & {
      operation: string;
      exemplar: string | null;
      buckets?: Numbers<"below_ns" | "n">[];
    })[];
  };
}
