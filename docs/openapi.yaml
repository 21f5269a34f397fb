openapi: 3.1.0
info:
  title: Coterie
  version: "1"
  description: The HTTP interface of a node. docs/http.md explains it.
paths:
  /v1/console:
    get:
      summary: What the web console needs to know
      responses:
        "200":
          description: Needs no token unless `coterie.http=token`.
          content:
            application/json:
              example:
                node: 1
                cluster: "00000000c0ffee00"
                http: open
                may_write: true
                has_token: true
                nodes: [{id: 1, url: "http://127.0.0.1:8101"}]
  /v1/events:
    get:
      summary: Watches up to 16 reports, each named by a parameter `watch`
      responses:
        "200":
          description: >-
            `event: report` has `{"path":…,"status":200,"body":JSON}`; with another status, `body` is the
            message as a string. `event: ping` has `{"uptime_ms":N}`. 400 if a path is no GET route below /v1/,
            503 if there are too many streams.
  /v1/links:
    get:
      summary: The links to other nodes; `state` is active, idle, silent or disconnected
      responses:
        "200":
          description: Links between followers are usually idle.
          content:
            application/json:
              example:
                id: 1
                is_disconnected: false
                uptime_ms: 5120
                peers:
                  - {id: 2, state: active, is_guest: false, heard_ms_ago: 12, rtt_us: 900, frames_sent: 10,
                     bytes_sent: 1100, frames_received: 10, bytes_received: 1100, resent: 0}
  /v1/links/disconnected:
    put:
      summary: Drops all traffic with other nodes
      responses: {"200": {description: The report of /v1/links}}
    delete:
      summary: Ends that
      responses: {"200": {description: The report of /v1/links}}
  /v1/raft/replication:
    get:
      summary: As `raft replication --json`; 409 unless this node leads
      responses: {"200": {description: The followers}}
  /v1/raft/snapshots:
    get:
      summary: As `raft snapshots --json`
      responses: {"200": {description: The report}}
  /v1/raft/log:
    get:
      summary: The latest entries that are in memory, oldest first; `?limit=` up to 100, by default 20
      responses:
        "200":
          description: "`kind` is noop, members, store, settings, mesh or schedule."
          content:
            application/json:
              example:
                - {index: 7, term: 1, kind: store, is_committed: true, bytes: 40, summary: SET greeting}
  /v1/ledger/verify:
    get:
      summary: As `bft verify --json`; the first request starts the verification
      responses: {"200": {description: The report}}
    post:
      summary: As `bft verify again --json`
      responses: {"200": {description: The report}}
  /v1/log:
    get:
      summary: The node's log, oldest first; the last `?limit=` lines (default 100) with a number above `?after=`
      responses:
        "200":
          description: Lines are numbered from 1 at every start.
          content:
            application/json:
              example: [{number: 1, at_ms: 217, level: info, service: raft, text: leading in term 1}]
  /v1/shell:
    post:
      summary: Runs the command line in the content
      responses:
        "200": {description: What it prints}
        "400": {description: What it prints if it fails}
