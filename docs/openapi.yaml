openapi: 3.0.3
info:
  title: Coterie
  version: "1"
  description: >-
    The HTTP interface of a Coterie node, which docs/reference/http.md explains. Every path that accepts GET also
    accepts HEAD, and every path accepts OPTIONS. Later versions may add fields to objects. The settings of services
    and route tables are described in docs/reference/mesh.md, and the settings of containers in
    docs/reference/containers.md. The fields of reports are described in docs/reference/shell.md.
servers:
  - url: http://127.0.0.1:8101
security:
  - {}
  - token: []

paths:
  /:
    get:
      summary: The web console if `Accept` has text/html, or else a list of paths
      security: []
      responses:
        "200":
          description: OK
          content:
            text/html: {schema: {type: string}}
            text/plain: {schema: {type: string}}
        default: {$ref: "#/components/responses/Error"}
  /healthz:
    get:
      summary: Whether the node is healthy
      security: []
      responses:
        "200":
          description: OK
          content:
            text/plain: {schema: {type: string}}
        "503": {$ref: "#/components/responses/Unhealthy"}
        default: {$ref: "#/components/responses/Error"}
  /livez:
    get:
      summary: Whether to leave the node running
      security: []
      responses:
        "200":
          description: OK
          content:
            text/plain: {schema: {type: string}}
        "503": {$ref: "#/components/responses/Unhealthy"}
        default: {$ref: "#/components/responses/Error"}
  /readyz:
    get:
      summary: Whether to send clients to the node
      security: []
      responses:
        "200":
          description: OK
          content:
            text/plain: {schema: {type: string}}
        "503": {$ref: "#/components/responses/Unhealthy"}
        default: {$ref: "#/components/responses/Error"}
  /metrics:
    get:
      summary: Metrics for Prometheus
      responses:
        "200":
          description: OK
          content:
            text/plain: {schema: {type: string}}
            application/openmetrics-text: {schema: {type: string}}
        default: {$ref: "#/components/responses/Error"}
  /v1/console:
    get:
      summary: The URLs of the nodes, and what the client may do
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Console"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/events:
    get:
      summary: Streams reports whenever they change
      description: >-
        Server-sent events: `report` (see the schema ReportEvent) for each path at once and when it changes,
        and `ping` (PingEvent) every second. Each `watch` is a path below /v1/ with its query; there may be
        16.
      parameters:
        - {name: watch, in: query, schema: {type: array, items: {type: string}}}
      responses:
        "200":
          description: OK
          content:
            text/event-stream: {schema: {type: string}}
        default: {$ref: "#/components/responses/Error"}
  /v1/log:
    get:
      summary: The last lines of the node's log, oldest first
      parameters:
        - {name: after, in: query, schema: {type: integer}}
        - {name: limit, in: query, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/LogLine"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/shell:
    post:
      summary: Runs one command line of the shell, and fails with 400 if the command does
      security: [{token: []}]
      requestBody:
        content:
          text/plain: {schema: {type: string}}
      responses:
        "200":
          description: OK
          content:
            text/plain: {schema: {type: string}}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine:
    get:
      summary: The node's memory, disk and images
      security: [{token: []}]
      responses:
        "200": {$ref: "#/components/responses/Machine"}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine/disk:
    get:
      summary: Reads up to 128 sectors of 512 bytes of the data
      security: [{token: []}]
      parameters:
        - {name: sector, in: query, required: true, schema: {type: integer}}
        - {name: count, in: query, schema: {type: integer}}
      responses:
        "200": {$ref: "#/components/responses/Part"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Writes up to 128 sectors of a seized disk, durably
      security: [{token: []}]
      parameters:
        - {name: sector, in: query, required: true, schema: {type: integer}}
      requestBody:
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "200": {$ref: "#/components/responses/Machine"}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine/disk/seize:
    post:
      summary: Takes the node out of service until it restarts, so that its disk can be written
      security: [{token: []}]
      responses:
        "200": {$ref: "#/components/responses/Machine"}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine/image:
    put:
      summary: Writes a spare image beside the running image
      security: [{token: []}]
      parameters:
        - {name: sha256, in: query, required: true, schema: {type: string}}
      requestBody:
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "200": {$ref: "#/components/responses/Machine"}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine/image/try:
    post:
      summary: Makes the next start try the spare image once
      security: [{token: []}]
      parameters:
        - {name: seconds, in: query, schema: {type: integer}}
      responses:
        "200": {$ref: "#/components/responses/Machine"}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine/image/confirm:
    post:
      summary: Makes all later starts boot the running image
      security: [{token: []}]
      responses:
        "200": {$ref: "#/components/responses/Machine"}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine/settings:
    get:
      summary: The settings from the hypervisor, and the changed ones
      security: [{token: []}]
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/MachineSettings"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine/settings/try:
    post:
      summary: Makes the next start try these changed settings once
      security: [{token: []}]
      parameters:
        - {name: seconds, in: query, schema: {type: integer}}
      requestBody:
        content:
          text/plain: {schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Machine"}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine/settings/confirm:
    post:
      summary: Makes all later starts use the settings of this one
      security: [{token: []}]
      responses:
        "200": {$ref: "#/components/responses/Machine"}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine/log:
    get:
      summary: The end of the previous run's log, or 404 if there is none
      security: [{token: []}]
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/PreviousLog"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine/ledger/invitation:
    post:
      summary: A founder's `signature` for the public key of a new node
      security: [{token: []}]
      parameters:
        - {name: node, in: query, required: true, schema: {type: integer}}
        - {name: key, in: query, required: true, schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine/ledger/prune:
    post:
      summary: Consents to the pruning of the blocks up to one; the body says where their archive is
      parameters:
        - {name: block, in: query, required: true, schema: {type: integer}}
        - {name: head, in: query, required: true, schema: {type: string}}
      requestBody:
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/machine/ledger/link:
    post:
      summary: Makes the end of an earlier ledger the first entry of an empty one
      security: [{token: []}]
      requestBody:
        content:
          text/plain: {schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/security:
    get:
      summary: The lock, the authority and the audit trail
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Security"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/security/lock:
    put:
      summary: Locks the cluster, so that clients need TLS and a user
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Unlocks the cluster, so that clients without a user act as the user `default`
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/security/clients:
    get:
      summary: The recent clients of this node that a lock would keep out
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/ExposedClient"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/security/ca:
    get:
      summary: The certificates that clients trust, in PEM
      responses:
        "200":
          description: OK
          content:
            text/plain: {schema: {type: string}}
        default: {$ref: "#/components/responses/Error"}
  /v1/security/key:
    put:
      summary: Gives this node another link key, which it keeps on its disk
      requestBody:
        required: true
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/security/rotation:
    put:
      summary: Begins to replace the certificate authority
      parameters:
        - {name: key, in: query, description: The master key to use from now on, schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Retires the previous authority
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/security/token:
    put:
      summary: Adds the token with the SHA-256 hash in the body
      requestBody:
        content:
          text/plain: {schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Retires the previous token
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/backups/signature:
    post:
      summary: The `signature` of the SHA-256 hash in the body, and the name of its `master_key`
      requestBody:
        content:
          text/plain: {schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/backups/latest:
    put:
      summary: Records that a backup was just made
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/security/audit:
    get:
      summary: The latest records of the audit trail
      parameters:
        - {name: after, in: query, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/AuditRecord"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/security/refusals:
    get:
      summary: The latest requests that this node has refused
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Refusal"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/identities/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    post:
      summary: A new key and its certificates in PEM, with the identity of a service for 24 hours
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: object, properties: {uri: {type: string}, pem: {type: string}}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/users:
    get:
      summary: All users
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/User"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/users/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: The rules of a user, without its credentials
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/User"}}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Creates or replaces a user; with If-None-Match, only creates it
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/Rules"}}
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Applies further rules, as ACL SETUSER
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/Rules"}}
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes a user, and ends its connections
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/secrets:
    get:
      summary: The names and sizes of all secrets
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Secret"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/secrets/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    put:
      summary: Creates or replaces a secret
      requestBody:
        required: true
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes a secret
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/certificates:
    get:
      summary: The certificates that you have supplied for your own host names and addresses
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/OwnCertificate"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/certificates/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    put:
      summary: Creates or replaces a certificate, from its chain and its P-256 or P-384 key in PEM
      requestBody:
        required: true
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes a certificate
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/host-names:
    get:
      summary: The further host names and addresses in the nodes' built-in certificates
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/HostName"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/host-names/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    put:
      summary: Adds a host name or an IPv4 address
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes a host name or an address
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/client-authorities:
    get:
      summary: The authorities whose client certificates log in users
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/ClientAuthority"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/client-authorities/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    put:
      summary: Creates or replaces an authority, from its certificates in PEM
      requestBody:
        required: true
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes an authority
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/server-authorities:
    get:
      summary: The further authorities that nodes trust for outside servers
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/ClientAuthority"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/server-authorities/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    put:
      summary: Creates or replaces an authority, from its certificates in PEM
      requestBody:
        required: true
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes an authority
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/front-door:
    get:
      summary: Whether the front door is open, and its ports
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/FrontDoor"}}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Opens the front door
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                http_port: {type: integer, default: 80}
                https_port: {type: integer, default: 443}
                redirect_port: {type: integer, default: 443}
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Closes the front door
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/acme:
    get:
      summary: The ACME directory, and the state of each host name
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Acme"}}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Sets the ACME account
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [directory, terms_agreed]
              properties:
                directory: {type: string}
                email: {type: string}
                terms_agreed: {type: boolean}
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Forgets the account and its key
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/acme/hosts/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    put:
      summary: Adds a host name that gets a certificate
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Orders its certificate now
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Stops renewing its certificate
      responses:
        "200": {$ref: "#/components/responses/SecurityChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/processors:
    get:
      summary: The work of each processor of the node
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Processors"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/links:
    get:
      summary: The traffic with each other node
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Links"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/links/disconnected:
    put:
      summary: Drops all traffic with other nodes, until this is deleted or the node restarts
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Links"}}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Connects the node again
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Links"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/raft/status:
    get:
      summary: The node's role and state in the cluster
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/RaftStatus"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/raft/nodes:
    get:
      summary: The members
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Member"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/raft/elections:
    get:
      summary: The last elections
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Election"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/raft/replication:
    get:
      summary: The progress of the followers; 409 unless this node leads
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Follower"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/raft/snapshots:
    get:
      summary: The latest snapshot, and the size of the log
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Snapshots"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/raft/log:
    get:
      summary: The latest entries, oldest first; 20 by default, at most 100
      parameters:
        - {name: limit, in: query, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: array, items: {$ref: "#/components/schemas/LogEntry"}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/kv:
    get:
      summary: A page of the list of keys
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
        - {name: cursor, in: query, schema: {type: integer}}
        - {name: limit, in: query, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Keys"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/kv/{key}:
    parameters:
      - {name: key, in: path, required: true, schema: {type: string}}
    get:
      summary: The value of a key, whose version is the ETag
      parameters:
        - {name: wait, in: query, schema: {type: integer}}
        - {name: timeout, in: query, schema: {type: integer}}
        - {name: If-Match, in: header, schema: {type: string}}
        - {name: If-None-Match, in: header, schema: {type: string}}
        - {name: Range, in: header, schema: {type: string}}
      responses:
        "200":
          description: OK
          content:
            application/octet-stream: {schema: {type: string, format: binary}}
        "206": {$ref: "#/components/responses/Part"}
        "304": {$ref: "#/components/responses/NotModified"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Sets a key
      parameters:
        - {name: ttl, in: query, schema: {type: integer}}
        - {name: If-Match, in: header, schema: {type: string}}
        - {name: If-None-Match, in: header, schema: {type: string}}
      requestBody:
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Version"}}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes a key
      parameters:
        - {name: If-Match, in: header, schema: {type: string}}
      responses:
        "200":
          description: OK
          content:
            text/plain: {schema: {type: string}}
        default: {$ref: "#/components/responses/Error"}
  /v1/ledger:
    get:
      summary: The node's part in the ledger; with a parameter, entries and their compact proof
      parameters:
        - {name: from, in: query, schema: {type: integer, default: 1}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
        - {name: wait, in: query, description: Seconds, schema: {type: integer, maximum: 3600}}
        - {name: client, in: query, schema: {type: string}}
        - {name: sequence, in: query, schema: {type: integer}}
        - {name: digest, in: query, description: The SHA-256 of an entry, schema: {type: string}}
        - {name: since, in: query, description: Milliseconds since 1970, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                oneOf: [{$ref: "#/components/schemas/Ledger"}, {$ref: "#/components/schemas/LedgerPage"}]
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Appends an entry
      parameters:
        - {name: Coterie-Client, in: header, schema: {type: string}}
        - {name: Coterie-Sequence, in: header, schema: {type: string}}
        - {name: Coterie-Expiry, in: header, schema: {type: string}}
        - {name: Coterie-Signature, in: header, schema: {type: string}}
      requestBody:
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Receipt"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/ledger/consistency:
    get:
      summary: The proof that a later head extends an earlier one
      parameters:
        - {name: from, in: query, required: true, schema: {type: integer}}
        - {name: to, in: query, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/LedgerConsistency"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/ledger/keys:
    get:
      summary: The founders' public keys, as `members`
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/ledger/blocks:
    get:
      summary: The stored blocks from one on, for an archive
      parameters:
        - {name: from, in: query, schema: {type: integer}}
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/ledger/pruned:
    get:
      summary: The signed summary of the pruned blocks
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/ledger/tlog/keys:
    get:
      summary: The verifier keys with which the replicas sign checkpoints
      responses:
        "200":
          description: OK
          content:
            text/plain: {schema: {type: string}}
        default: {$ref: "#/components/responses/Error"}
  /v1/ledger/tlog/checkpoint:
    get:
      summary: The signed head of the transparency log
      responses:
        "200":
          description: OK
          content:
            text/plain: {schema: {type: string}}
        default: {$ref: "#/components/responses/Error"}
  /v1/ledger/tlog/tile/{key}:
    parameters:
      - {name: key, in: path, required: true, description: Such as 0/000.p/5, schema: {type: string}}
    get:
      summary: A tile of the transparency log
      responses:
        "200":
          description: OK
          content:
            application/octet-stream: {schema: {type: string, format: binary}}
        default: {$ref: "#/components/responses/Error"}
  /v1/ledger/members:
    get:
      summary: The changes of the replicas, each signed by those before
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/LedgerChanges"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/ledger/verify:
    get:
      summary: The verification of the ledger on this disk; the first request starts it
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Verification"}}
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Starts the verification again, unless it is running
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Verification"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/ledger/{position}:
    parameters:
      - {name: position, in: path, required: true, schema: {type: integer}}
    get:
      summary: An entry with its certificate
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/LedgerEntry"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/traces:
    get:
      summary: The latest traces of all nodes
      parameters:
        - {name: service, in: query, schema: {type: string}}
        - {name: operation, in: query, schema: {type: string}}
        - {name: min_ms, in: query, schema: {type: number}}
        - {name: error, in: query, schema: {type: boolean}}
        - {name: limit, in: query, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Traces"}}
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Accepts spans in OTLP
      requestBody:
        content:
          application/json: {schema: {type: object}}
          application/x-protobuf: {schema: {type: string, format: binary}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: object}}
            application/x-protobuf: {schema: {type: string, format: binary}}
        default: {$ref: "#/components/responses/Error"}
  /v1/metrics:
    post:
      summary: Passes metrics in OTLP on to the collector
      requestBody:
        content:
          application/json: {schema: {type: object}}
          application/x-protobuf: {schema: {type: string, format: binary}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: object}}
            application/x-protobuf: {schema: {type: string, format: binary}}
        default: {$ref: "#/components/responses/Error"}
  /v1/logs:
    post:
      summary: Passes logs in OTLP on to the collector
      requestBody:
        content:
          application/json: {schema: {type: object}}
          application/x-protobuf: {schema: {type: string, format: binary}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {type: object}}
            application/x-protobuf: {schema: {type: string, format: binary}}
        default: {$ref: "#/components/responses/Error"}
  /v1/traces/{id}:
    parameters:
      - {name: id, in: path, required: true, schema: {type: string}}
    get:
      summary: A trace; the schema is that of the default format
      parameters:
        - {name: format, in: query, schema: {type: string, enum: [json, text, otlp]}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Trace"}}
            text/plain: {schema: {type: string}}
        default: {$ref: "#/components/responses/Error"}
  /v1/tracing:
    get:
      summary: The state of tracing on this node, as `trace status --json` prints it
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/tracing/latency:
    get:
      summary: The latencies of all nodes, by operation
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Latencies"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/tracing/export:
    get:
      summary: The state of the export to a collector, as `trace export --json` prints it
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/tracing/sampling:
    get:
      summary: This node's sampling
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Sampling"}}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Sets this node's sampling to N/s, P% or off
      requestBody:
        content:
          text/plain: {schema: {type: string}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Sampling"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh:
    get:
      summary: The state of the mesh on this node, as `mesh status --json` prints it
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/services:
    get:
      summary: The services, with their numbers of instances and requests
      parameters:
        - {name: watch, in: query, schema: {type: integer}}
        - {name: timeout, in: query, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/MeshServices"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/services/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: A service
      parameters:
        - {name: watch, in: query, schema: {type: integer}}
        - {name: timeout, in: query, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Service"}}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Creates or replaces a service
      requestBody: {$ref: "#/components/requestBodies/Settings"}
      responses:
        "200": {$ref: "#/components/responses/MeshChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes a service
      parameters:
        - {name: timeout, in: query, schema: {type: integer}}
      responses:
        "200": {$ref: "#/components/responses/MeshChange"}
        "504": {$ref: "#/components/responses/StillInUse"}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/services/{name}/instances/{id}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
      - {name: id, in: path, required: true, schema: {type: string}}
    get:
      summary: An instance
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Creates or replaces an instance
      requestBody: {$ref: "#/components/requestBodies/Settings"}
      responses:
        "200": {$ref: "#/components/responses/MeshChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes an instance
      parameters:
        - {name: timeout, in: query, schema: {type: integer}}
      responses:
        "200": {$ref: "#/components/responses/MeshChange"}
        "504": {$ref: "#/components/responses/StillInUse"}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/health:
    get:
      summary: The instances of all services, those with problems first
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/MeshHealth"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/health/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: The instances of one service, those with problems first
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/MeshHealth"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/routes:
    get:
      summary: The route tables, as `mesh routes --json` prints them
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/routes/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: A route table
      parameters:
        - {name: watch, in: query, schema: {type: integer}}
        - {name: timeout, in: query, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/RouteTable"}}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Creates or replaces a route table
      requestBody: {$ref: "#/components/requestBodies/Settings"}
      responses:
        "200": {$ref: "#/components/responses/MeshChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes a route table
      responses:
        "200": {$ref: "#/components/responses/MeshChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/routes/{name}/canary:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: A canary release
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Canary"}}
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Starts a canary release
      requestBody: {$ref: "#/components/requestBodies/Settings"}
      responses:
        "200": {$ref: "#/components/responses/MeshChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes a canary release
      responses:
        "200": {$ref: "#/components/responses/MeshChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/canaries:
    get:
      summary: All canary releases
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Canaries"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/regions:
    get:
      summary: The other regions, as `mesh regions --json` prints them
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/regions/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: Another region
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Region"}}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Creates or replaces another region
      requestBody: {$ref: "#/components/requestBodies/Settings"}
      responses:
        "200": {$ref: "#/components/responses/MeshChange"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes another region
      responses:
        "200": {$ref: "#/components/responses/MeshChange"}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/explain:
    get:
      summary: Where a request would go, and why
      parameters:
        - {name: url, in: query, required: true, schema: {type: string}}
        - {name: method, in: query, schema: {type: string}}
        - {name: header, in: query, schema: {type: array, items: {type: string}}}
        - {name: caller, in: query, schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/config:
    get:
      summary: The configuration of the mesh as one file
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Applies a configuration of the mesh that is given as one file
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
        - {name: prune, in: query, schema: {type: boolean}}
      requestBody: {$ref: "#/components/requestBodies/Settings"}
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/mesh/removals:
    get:
      summary: Waits until all removed instances may stop
      parameters:
        - {name: timeout, in: query, schema: {type: integer}}
      responses:
        "200": {$ref: "#/components/responses/Object"}
        "504": {$ref: "#/components/responses/StillInUse"}
        default: {$ref: "#/components/responses/Error"}
  /v1/images:
    get:
      summary: The images of containers
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Images"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/images/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    put:
      summary: Uploads a WebAssembly module
      requestBody:
        content:
          application/wasm: {schema: {type: string, format: binary}}
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes an image
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
      responses:
        "200": {$ref: "#/components/responses/Change"}
        default: {$ref: "#/components/responses/Error"}
  /v1/images/{digest}/blocks/{number}:
    parameters:
      - {name: digest, in: path, required: true, schema: {type: string}}
      - {name: number, in: path, required: true, schema: {type: integer}}
    get:
      summary: 16 KiB of this node's copy of an image
      responses:
        "200":
          description: OK
          content:
            application/octet-stream: {schema: {type: string, format: binary}}
        default: {$ref: "#/components/responses/Error"}
  /v1/containers:
    get:
      summary: The containers and their replicas
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Containers"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/containers/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: The settings of a container
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Creates or updates a container
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
        - {name: image_bytes, in: query, schema: {type: integer}}
        - {name: translated_bytes, in: query, schema: {type: integer}}
      requestBody: {$ref: "#/components/requestBodies/Settings"}
      responses:
        "200": {$ref: "#/components/responses/Change"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Drains and deletes a container
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
      responses:
        "200": {$ref: "#/components/responses/Change"}
        default: {$ref: "#/components/responses/Error"}
  /v1/containers/{name}/status:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: A container and its replicas
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Containers"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/containers/{name}/explain:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: Why replicas wait, or are where they are
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/containers/{name}/logs:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: The output of a replica
      parameters:
        - {name: previous, in: query, schema: {type: boolean}}
        - {name: replica, in: query, schema: {type: integer}}
        - {name: from, in: query, schema: {type: integer}}
        - {name: lines, in: query, schema: {type: boolean}}
      responses:
        "200":
          description: OK
          content:
            text/plain: {schema: {type: string}}
            application/json: {schema: {type: object}}
        default: {$ref: "#/components/responses/Error"}
  /v1/containers/{name}/usage:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: What a replica uses
      parameters:
        - {name: replica, in: query, schema: {type: integer}}
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/containers/{name}/revisions:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: The current and the previous revisions of a container
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/containers/{name}/rollback:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    post:
      summary: Returns a container to a previous revision
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
        - {name: revision, in: query, schema: {type: integer}}
      responses:
        "200": {$ref: "#/components/responses/Change"}
        default: {$ref: "#/components/responses/Error"}
  /v1/containers/{name}/snapshot:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    post:
      summary: A part of the state of a replica on this node
      parameters:
        - {name: replica, in: query, schema: {type: integer}}
        - {name: next, in: query, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content:
            application/octet-stream: {schema: {type: string, format: binary}}
        default: {$ref: "#/components/responses/Error"}
  /v1/containers/{name}/migrate:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    post:
      summary: Moves a replica to another node
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
        - {name: replica, in: query, schema: {type: integer}}
        - {name: node, in: query, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/MigrationResult"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/containers/{name}/restart:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    post:
      summary: Restarts all replicas in turn or one of them, or runs a finished job again
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
        - {name: replica, in: query, schema: {type: integer}}
      responses:
        "200": {$ref: "#/components/responses/Change"}
        default: {$ref: "#/components/responses/Error"}
  /v1/containers/{name}/scale:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    post:
      summary: Sets the number of replicas
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [replicas]
              properties:
                replicas: {type: integer}
      responses:
        "200": {$ref: "#/components/responses/Change"}
        default: {$ref: "#/components/responses/Error"}
  /v1/groups:
    get:
      summary: The placement groups and their members
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/groups/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    get:
      summary: A placement group
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Creates or replaces a placement group
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
      requestBody: {$ref: "#/components/requestBodies/Settings"}
      responses:
        "200": {$ref: "#/components/responses/Change"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Deletes a placement group
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
      responses:
        "200": {$ref: "#/components/responses/Change"}
        default: {$ref: "#/components/responses/Error"}
  /v1/schedule:
    get:
      summary: The state of the scheduler, as `schedule status --json` prints it
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/schedule/nodes:
    get:
      summary: The free resources of each node
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/ScheduleNodes"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/schedule/nodes/{node}/drain:
    parameters:
      - {name: node, in: path, required: true, schema: {type: integer}}
    get:
      summary: What is left on a node that is drained
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Drain"}}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Begins to drain a node
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
        - {name: close, in: query, schema: {type: boolean}}
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Stops draining a node
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
  /v1/schedule/settings:
    get:
      summary: The scheduler's settings
      responses:
        "200": {$ref: "#/components/responses/Object"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Replaces the scheduler's settings
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
      requestBody: {$ref: "#/components/requestBodies/Settings"}
      responses:
        "200": {$ref: "#/components/responses/Change"}
        default: {$ref: "#/components/responses/Error"}
  /v1/schedule/migrations:
    get:
      summary: The migrations in progress, and the latest that have ended
      responses:
        "200":
          description: OK
          content:
            application/json: {schema: {$ref: "#/components/schemas/Migrations"}}
        default: {$ref: "#/components/responses/Error"}

components:
  securitySchemes:
    token:
      type: http
      scheme: bearer
      description: >-
        The cluster's token, or the password of a user. Changes by browsers, the shell and all routes for security
        need a token. In a locked cluster, and with `coterie.http=token`, every path needs a token except `/`
        and the health pages. The client certificate of a user can take the place of the token.

  requestBodies:
    Settings:
      description: Durations and sizes may have units, as in "5s" and "128Mi". Field names may have - for _.
      required: true
      content:
        application/json: {schema: {type: object}}

  responses:
    Error:
      description: >-
        One sentence. 401 means a missing or wrong token, and 403 a missing permission, a locked cluster
        without TLS, or a request from a foreign page; docs/reference/http.md lists the other statuses.
      content:
        text/plain: {schema: {type: string}}
    Object:
      description: OK
      content:
        application/json: {schema: {type: object}}
    Machine:
      description: OK
      content:
        application/json: {schema: {$ref: "#/components/schemas/Machine"}}
    SecurityChange:
      description: The change is committed, and applied by all nodes but `unconfirmed_nodes`.
      content:
        application/json: {schema: {$ref: "#/components/schemas/SecurityChange"}}
    MeshChange:
      description: The change is committed.
      content:
        application/json: {schema: {$ref: "#/components/schemas/MeshChange"}}
    Change:
      description: The change is committed, unless this is a dry run.
      content:
        application/json: {schema: {$ref: "#/components/schemas/Change"}}
    StillInUse:
      description: The nodes in `waiting_for` have not confirmed that the instances may stop.
      content:
        application/json: {schema: {type: object}}
    Unhealthy:
      description: The state and its reason.
      content:
        text/plain: {schema: {type: string}}
    Part:
      description: The requested range.
      content:
        application/octet-stream: {schema: {type: string, format: binary}}
    NotModified:
      description: The client has this version.

  schemas:
    Console:
      description: >-
        `may_write` says whether the request had a credential, `is_token` whether that was the cluster's token, and
        `has_token` whether the node has one.
      type: object
      required: [node, cluster, http, may_write, has_token, nodes]
      properties:
        node: {type: integer}
        cluster: {type: string}
        http: {type: string, enum: [open, token]}
        is_routed: {type: boolean}
        may_write: {type: boolean}
        user: {type: string}
        is_token: {type: boolean}
        is_locked: {type: boolean}
        has_token: {type: boolean}
        nodes: {type: array, items: {$ref: "#/components/schemas/NodeUrl"}}
    Machine:
      description: Images are named by the first 16 digits of their SHA-256 digest.
      type: object
      required: [memory_bytes, disk_sectors, is_seized, has_boot_disk, image, spare_image]
      properties:
        memory_bytes: {type: integer}
        disk_sectors: {type: integer}
        is_seized: {type: boolean}
        last_failure: {type: string, nullable: true}
        has_boot_disk: {type: boolean}
        image: {type: string, nullable: true}
        spare_image: {type: string, nullable: true}
        is_spare_newer: {type: boolean}
        is_on_trial: {type: boolean}
        is_trial_next: {type: boolean}
    MachineSettings:
      description: Each text consists of words such as `coterie.zone=b`.
      type: object
      properties:
        given: {type: string, description: From the hypervisor}
        confirmed: {type: string, description: The changes that a start uses without a trial}
        in_use: {type: string, description: The changes that this start uses}
        is_on_trial: {type: boolean}
        is_trial_next: {type: boolean}
    PreviousLog:
      type: object
      properties:
        unix_seconds: {type: integer}
        ending: {type: string, enum: [stopped, failed, interrupted]}
        reason: {type: string}
        lines: {type: string}
    NodeUrl:
      type: object
      required: [id, url]
      properties:
        id: {type: integer}
        url: {type: string}
    ReportEvent:
      description: >-
        The data of an event `report`. `body` is the JSON of the response, or its message if it has failed.
      type: object
      required: [path, status, body]
      properties:
        path: {type: string}
        status: {type: integer}
        body: {}
    PingEvent:
      description: The data of an event `ping`.
      type: object
      required: [uptime_ms]
      properties:
        uptime_ms: {type: integer}
    LogLine:
      description: Lines are numbered from 1 at every start, and `at_ms` is the uptime.
      type: object
      required: [number, at_ms, level, service, text]
      properties:
        number: {type: integer}
        at_ms: {type: integer}
        level: {type: string, enum: [info, warn, error]}
        service: {type: string}
        text: {type: string}
    Links:
      type: object
      required: [id, is_disconnected, uptime_ms, peers]
      properties:
        id: {type: integer}
        is_disconnected: {type: boolean}
        uptime_ms: {type: integer}
        peers: {type: array, items: {$ref: "#/components/schemas/Link"}}
    Link:
      description: >-
        A link is `active` if the peer was heard in the last second, `silent` if it should have been, and
        otherwise `idle`, as between followers.
      type: object
      required: [id, state, is_guest, heard_ms_ago, rtt_us, frames_sent, bytes_sent, frames_received,
        bytes_received, resent]
      properties:
        id: {type: integer}
        state: {type: string, enum: [active, idle, silent, disconnected]}
        is_guest: {type: boolean}
        heard_ms_ago: {type: integer, nullable: true}
        rtt_us: {type: integer, nullable: true}
        frames_sent: {type: integer}
        bytes_sent: {type: integer}
        frames_received: {type: integer}
        bytes_received: {type: integer}
        resent: {type: integer}
    RaftStatus:
      type: object
      required: [id, role, membership, health, health_reason, admission, joining, leader, term, vote,
        commit_index, last_applied, last_index, persisted_index, reads, links, damage, same_number,
        snapshot, clock_skew, peers, warnings]
      properties:
        warnings: {type: string, nullable: true}
        id: {type: integer}
        start: {type: integer}
        role: {type: string, enum: [follower, candidate, leader]}
        membership: {type: string}
        health: {type: string, enum: [healthy, starting, joining, isolated, catching_up, stuck, rejected,
          removed]}
        health_reason: {type: string, nullable: true}
        admission: {type: string, nullable: true}
        founding: {type: string, nullable: true, description: waiting or ready while the node waits for the founding}
        joining: {type: string, nullable: true}
        leader: {type: integer, nullable: true}
        term: {type: integer}
        vote: {type: integer, nullable: true}
        commit_index: {type: integer}
        last_applied: {type: integer}
        last_index: {type: integer}
        persisted_index: {type: integer}
        reads: {type: string, enum: [index, lease]}
        links: {type: string, enum: [encrypted, mixed, clear]}
        clients: {type: string, enum: [locked, open]}
        damage: {type: string, nullable: true}
        same_number: {type: string, nullable: true}
        snapshot: {type: string, nullable: true}
        unix_seconds: {type: integer}
        clock_skew: {type: string, nullable: true}
        peers: {type: array, items: {$ref: "#/components/schemas/Peer"}}
    Peer:
      description: Only the leader knows more than the `id`.
      type: object
      required: [id, match_index, next_index, state, in_flight, silent_ms]
      properties:
        id: {type: integer}
        match_index: {type: integer, nullable: true}
        next_index: {type: integer, nullable: true}
        state: {type: string, nullable: true}
        in_flight: {type: integer, nullable: true}
        silent_ms: {type: integer, nullable: true}
    Follower:
      type: object
      required: [id, match_index, next_index, state, in_flight, silent_ms, behind]
      properties:
        id: {type: integer}
        match_index: {type: integer}
        next_index: {type: integer}
        state: {type: string, enum: [probe, replicate, snapshot]}
        in_flight: {type: integer}
        silent_ms: {type: integer, nullable: true}
        behind: {type: integer}
    Member:
      type: object
      required: [id, address, membership, role, is_self, heard_ms_ago, match_index]
      properties:
        id: {type: integer}
        address: {type: string, nullable: true}
        membership: {type: string, enum: [voter, incoming, outgoing, learner, leaving, retired]}
        role: {type: string, nullable: true}
        is_self: {type: boolean}
        heard_ms_ago: {type: integer, nullable: true}
        match_index: {type: integer, nullable: true}
    Election:
      description: >-
        `started_ms` is the uptime of the node that answers.
      type: object
      required: [term, candidate, outcome, started_ms, duration_ms, votes]
      properties:
        term: {type: integer}
        candidate: {type: integer}
        outcome: {type: string, enum: [open, won, lost]}
        started_ms: {type: integer}
        duration_ms: {type: integer, nullable: true}
        votes: {type: integer, nullable: true}
    Snapshots:
      type: object
      required: [snapshot_index, snapshot_bytes, snapshot_bytes_max, under_way, every_entries, taken,
        abandoned, installed, last_took_ms, recovery_ms, first_index, last_index, log_bytes_used, log_bytes]
      properties:
        snapshot_index: {type: integer}
        snapshot_bytes: {type: integer}
        snapshot_bytes_max: {type: integer}
        under_way: {type: string, nullable: true}
        every_entries: {type: integer}
        taken: {type: integer}
        abandoned: {type: integer}
        installed: {type: integer}
        last_took_ms: {type: integer, nullable: true}
        recovery_ms: {type: integer, nullable: true}
        first_index: {type: integer}
        last_index: {type: integer}
        log_bytes_used: {type: integer}
        log_bytes: {type: integer}
    LogEntry:
      description: >-
        The kind of an entry that is only on the disk is `unknown`. `summary` names keys, but no values.
      type: object
      required: [index, term, kind, is_committed, bytes, summary]
      properties:
        index: {type: integer}
        term: {type: integer, nullable: true}
        kind: {type: string, enum: [noop, members, store, settings, mesh, schedule, security, unknown]}
        is_committed: {type: boolean}
        bytes: {type: integer, nullable: true}
        summary: {type: string}
    Keys:
      type: object
      required: [keys, cursor]
      properties:
        keys: {type: array, items: {$ref: "#/components/schemas/Key"}}
        cursor: {type: integer, nullable: true}
    Key:
      type: object
      required: [key, version, bytes]
      properties:
        key: {type: string}
        version: {type: integer}
        bytes: {type: integer}
    Version:
      type: object
      required: [version]
      properties:
        version: {type: integer}
    Ledger:
      description: Figures are null while the node has no replica of the ledger.
      type: object
      required: [id, state, reason, replicas, liars, quorum, fast_quorum, view, primary, number, decided_fast,
        low_watermark, high_watermark, entries, stored, group, head, waiting, signed, verified,
        bad_signatures, proven_liars, bad_signatures_from, disk_bytes_used, disk_bytes, signed_bytes_used,
        signed_bytes, disk_bytes_free, missing_blocks, damaged_records, fetched_blocks, epoch, members]
      properties:
        id: {type: integer}
        state: {type: string}
        reason: {type: string, nullable: true}
        replicas: {type: integer}
        epoch: {type: integer}
        members: {type: string}
        liars: {type: integer}
        quorum: {type: integer}
        fast_quorum: {type: integer}
        view: {type: integer, nullable: true}
        primary: {type: integer, nullable: true}
        number: {type: integer, nullable: true}
        decided_fast: {type: integer, nullable: true}
        low_watermark: {type: integer, nullable: true}
        high_watermark: {type: integer, nullable: true}
        entries: {type: integer, nullable: true}
        stored: {type: string, nullable: true}
        group: {type: string}
        head: {type: string, nullable: true}
        waiting: {type: integer}
        signed: {type: integer, nullable: true}
        verified: {type: integer, nullable: true}
        bad_signatures: {type: integer, nullable: true}
        proven_liars: {type: string, nullable: true}
        bad_signatures_from: {type: string, nullable: true}
        disk_bytes_used: {type: integer}
        disk_bytes: {type: integer}
        disk_bytes_free: {type: integer}
        client_keys: {type: integer, nullable: true}
        client_keys_max: {type: integer}
        pruned: {type: integer, nullable: true}
        archive: {type: string, nullable: true}
        pruning: {type: string, nullable: true}
        entries_left: {type: integer, nullable: true}
        seconds_left: {type: integer, nullable: true}
        witnesses: {type: string, nullable: true}
        inherited: {type: integer, nullable: true}
        next_expiry: {type: integer, nullable: true}
        missing_blocks: {type: integer, nullable: true}
        damaged_records: {type: integer, nullable: true}
        fetched_blocks: {type: integer, nullable: true}
        signed_bytes_used: {type: integer}
        signed_bytes: {type: integer}
    Verification:
      type: object
      required: [state, records, of, blocks, entries, checkpoints, absent, head, fault]
      properties:
        state: {type: string, enum: [running, verified, failed]}
        records: {type: integer}
        of: {type: integer}
        blocks: {type: integer}
        entries: {type: integer}
        checkpoints: {type: integer}
        absent: {type: integer}
        head: {type: string}
        fault: {type: string, nullable: true}
    Receipt:
      type: object
      required: [seq, view, digest]
      properties:
        seq: {type: integer}
        view: {type: integer}
        digest: {type: string}
    LedgerEntry:
      description: >-
        `entry` is null if it is not UTF-8.
      type: object
      required: [seq, digest, view, entry, entry_hex, gateway, client, serial, request, batch, certificate,
        group, epoch, time_ms]
      properties:
        seq: {type: integer}
        digest: {type: string}
        view: {type: integer}
        entry: {type: string, nullable: true}
        entry_hex: {type: string}
        gateway: {type: integer, nullable: true}
        client: {type: string, nullable: true}
        serial: {type: integer}
        request: {type: string}
        batch: {$ref: "#/components/schemas/Batch"}
        certificate: {$ref: "#/components/schemas/Certificate"}
        group: {type: string}
        epoch: {type: integer}
        time_ms: {type: integer, nullable: true}
    LedgerPage:
      description: A page without entries has no proof.
      type: object
      required: [entries, next]
      properties:
        entries: {type: array, items: {$ref: "#/components/schemas/LedgerLeaf"}}
        next: {type: integer}
        previous: {type: string}
        hashes: {type: array, items: {type: string}}
        certificate: {$ref: "#/components/schemas/TreeHead"}
    LedgerConsistency:
      type: object
      required: [heads, hashes, certificate]
      properties:
        heads: {type: array, items: {$ref: "#/components/schemas/LedgerLeaf"}}
        hashes: {type: array, items: {type: string}}
        certificate: {$ref: "#/components/schemas/TreeHead"}
    LedgerLeaf:
      type: object
      required: [seq, digest, time_ms]
      properties:
        seq: {type: integer}
        digest: {type: string}
        time_ms: {type: integer, nullable: true}
        gateway: {type: integer}
        client: {type: string}
        sequence: {type: integer}
        signature: {type: string}
        entry_base64: {type: string}
    TreeHead:
      type: object
      required: [epoch, size, root, signatures]
      properties:
        epoch: {type: integer}
        size: {type: integer}
        root: {type: string}
        signatures: {type: object, additionalProperties: {type: string}}
    LedgerChanges:
      type: object
      required: [changes]
      properties:
        cluster: {type: string}
        members: {type: object, additionalProperties: {type: string}}
        continues: {type: array, items: {type: object}}
        changes:
          type: array
          items:
            type: object
            required: [epoch, members, signatures]
            properties:
              epoch: {type: integer}
              members: {type: object, additionalProperties: {type: string}}
              signatures: {type: object, additionalProperties: {type: string}}
    Batch:
      type: object
      required: [number, place, requests, digest]
      properties:
        number: {type: integer}
        place: {type: integer}
        requests: {type: array, items: {type: string}}
        digest: {type: string}
    Certificate:
      type: object
      required: [phase, view, number, digest, signers, signatures]
      properties:
        phase: {type: string}
        view: {type: integer}
        number: {type: integer}
        digest: {type: string}
        signers: {type: array, items: {type: integer}}
        signatures: {type: array, items: {type: string}}
    Traces:
      type: object
      required: [traces, truncated, missing_nodes]
      properties:
        traces: {type: array, items: {$ref: "#/components/schemas/TraceSummary"}}
        truncated: {type: boolean}
        missing_nodes: {type: array, items: {type: integer}}
    TraceSummary:
      type: object
      required: [trace_id, operation, service, node, duration_ns, age_ms, error]
      properties:
        trace_id: {type: string}
        operation: {type: string}
        service: {type: string}
        node: {type: integer, nullable: true}
        duration_ns: {type: integer}
        age_ms: {type: integer}
        error: {type: boolean}
        method: {type: string, nullable: true}
        path: {type: string, nullable: true}
        status: {type: integer, nullable: true}
    Trace:
      description: >-
        `start_unix_ns` is a string, because the number is too large for JavaScript.
      type: object
      required: [trace_id, start_unix_ns, duration_ns, clock_error_ns, spans, truncated, missing_nodes]
      properties:
        trace_id: {type: string}
        start_unix_ns: {type: string}
        duration_ns: {type: integer}
        clock_error_ns: {type: integer, nullable: true}
        spans: {type: array, items: {$ref: "#/components/schemas/Span"}}
        truncated: {type: boolean}
        missing_nodes: {type: array, items: {type: integer}}
    Span:
      description: Times count from the start of the trace.
      type: object
      required: [span_id, parent_id, name, service, node, depth, start_ns, duration_ns, threshold, error,
        follows_from, parent_missing, moved_ns, attributes, events]
      properties:
        span_id: {type: string}
        parent_id: {type: string, nullable: true}
        name: {type: string}
        service: {type: string}
        node: {type: integer, nullable: true}
        depth: {type: integer}
        start_ns: {type: integer}
        duration_ns: {type: integer}
        threshold: {type: string, nullable: true}
        error: {type: string, nullable: true}
        follows_from: {type: boolean}
        parent_missing: {type: boolean}
        moved_ns: {type: integer}
        attributes: {type: object}
        events: {type: array, items: {$ref: "#/components/schemas/SpanEvent"}}
    SpanEvent:
      type: object
      required: [name, time_ns, attributes]
      properties:
        name: {type: string}
        time_ns: {type: integer}
        attributes: {type: object}
    Latencies:
      type: object
      required: [operations, truncated, missing_nodes]
      properties:
        operations: {type: array, items: {$ref: "#/components/schemas/Latency"}}
        truncated: {type: boolean}
        missing_nodes: {type: array, items: {type: integer}}
    Latency:
      type: object
      required: [operation, "n", errors, p50_ns, p90_ns, p99_ns, p999_ns, exemplar, buckets]
      properties:
        operation: {type: string}
        "n": {type: integer}
        errors: {type: integer}
        p50_ns: {type: integer}
        p90_ns: {type: integer}
        p99_ns: {type: integer}
        p999_ns: {type: integer}
        exemplar: {type: string, nullable: true}
        buckets: {type: array, items: {$ref: "#/components/schemas/Bucket"}}
    Bucket:
      description: >-
        `n` requests took at least half of `below_ns`, and less than it.
      type: object
      required: [below_ns, "n"]
      properties:
        below_ns: {type: integer}
        "n": {type: integer}
    Sampling:
      type: object
      required: [sampling, operations]
      properties:
        sampling: {type: string}
        operations: {type: array, items: {$ref: "#/components/schemas/SampledOperation"}}
    SampledOperation:
      type: object
      required: [operation, probability, requests, sampled, estimated, triggered]
      properties:
        operation: {type: string}
        probability: {type: number}
        requests: {type: integer, nullable: true}
        sampled: {type: integer}
        estimated: {type: integer}
        triggered: {type: integer}
    MeshServices:
      type: object
      required: [version, services]
      properties:
        version: {type: integer}
        services: {type: array, items: {$ref: "#/components/schemas/MeshService"}}
    MeshService:
      type: object
      required: [name, protocol, port, balancing, instances, available, requests, failed]
      properties:
        name: {type: string}
        protocol: {type: string}
        port: {type: integer, nullable: true}
        balancing: {type: string}
        instances: {type: integer}
        available: {type: integer}
        requests: {type: integer}
        failed: {type: integer}
    MeshHealth:
      type: object
      required: [not_listed, instances, in_panic, exhausted]
      properties:
        not_listed: {type: integer}
        instances: {type: array, items: {$ref: "#/components/schemas/InstanceHealth"}}
        in_panic: {type: array, items: {$ref: "#/components/schemas/ServiceName"}}
        exhausted: {type: array, items: {$ref: "#/components/schemas/Shortage"}}
    Shortage:
      type: object
      required: [service, resource, seconds_ago]
      properties:
        service: {type: string, nullable: true}
        resource: {type: string}
        seconds_ago: {type: integer}
    ServiceName:
      type: object
      required: [service]
      properties:
        service: {type: string}
    InstanceHealth:
      type: object
      required: [service, id, address, health, breaker, active, requests, errors, checker, note]
      properties:
        service: {type: string}
        id: {type: string}
        address: {type: string}
        health: {type: string}
        breaker: {type: string}
        active: {type: integer}
        requests: {type: integer}
        errors: {type: integer}
        checker: {type: integer, nullable: true}
        note: {type: string, nullable: true}
    Service:
      type: object
      required: [name, version, policy, instances]
      properties:
        name: {type: string}
        version: {type: integer}
        policy: {type: object}
        instances: {type: object, additionalProperties: {type: object}}
    RouteTable:
      type: object
      required: [name, version, table]
      properties:
        name: {type: string}
        version: {type: integer}
        table: {type: object}
    Region:
      type: object
      required: [name, addresses, state, available]
      properties:
        name: {type: string}
        addresses: {type: array, items: {type: string}}
        state: {type: string}
        available: {type: object, additionalProperties: {type: integer}}
    Canaries:
      type: object
      required: [canaries]
      properties:
        canaries: {type: array, items: {$ref: "#/components/schemas/Canary"}}
    Canary:
      type: object
      required: [name, phase, percent, verdict, evidence, canary]
      properties:
        name: {type: string}
        phase: {type: string, enum: [running, promoted, rolled_back]}
        percent: {type: integer}
        verdict: {type: string}
        evidence: {$ref: "#/components/schemas/Evidence"}
        canary: {$ref: "#/components/schemas/CanarySettings"}
    Evidence:
      description: Null unless the release is running.
      type: object
      nullable: true
      required: [step, seconds, baseline, canary]
      properties:
        step: {type: integer}
        seconds: {type: integer}
        baseline: {$ref: "#/components/schemas/Figures"}
        canary: {$ref: "#/components/schemas/Figures"}
    Figures:
      type: object
      required: [requests, errors, p99_us]
      properties:
        requests: {type: integer}
        errors: {type: integer}
        p99_us: {type: integer}
    CanarySettings:
      description: docs/reference/mesh.md describes all fields.
      type: object
      additionalProperties: true
      required: [to]
      properties:
        to: {type: object}
        steps: {type: array, items: {$ref: "#/components/schemas/CanaryStep"}}
    CanaryStep:
      type: object
      additionalProperties: true
      required: [percent, seconds]
      properties:
        percent: {type: integer}
        seconds: {type: integer}
    MeshChange:
      type: object
      additionalProperties: true
      required: [version, result]
      properties:
        version: {type: integer}
        result: {type: string, enum: [created, updated, deleted, renewed, unchanged]}
        may_stop: {type: boolean}
    Containers:
      type: object
      required: [containers, replicas]
      properties:
        containers: {type: array, items: {$ref: "#/components/schemas/Container"}}
        replicas: {type: array, items: {$ref: "#/components/schemas/Replica"}}
    Container:
      type: object
      required: [name, image, revision, condition, ready, wanted, problem]
      properties:
        name: {type: string}
        image: {type: string}
        revision: {type: integer}
        condition: {type: string}
        ready: {type: integer}
        wanted: {type: integer}
        problem: {type: string, nullable: true}
        advice: {type: string, nullable: true}
        failed_replica: {type: string, nullable: true}
        runs: {type: integer, nullable: true}
        last_run_at: {type: string, nullable: true}
        next_run_at: {type: string, nullable: true}
    Replica:
      type: object
      required: [replica, node, revision, phase, restarts, last_exit, gpus, moving_to]
      properties:
        replica: {type: string}
        node: {type: integer}
        revision: {type: integer}
        phase: {type: string}
        restarts: {type: integer}
        last_exit: {type: string, nullable: true}
        last_exit_at: {type: string, nullable: true}
        gpus: {type: string, nullable: true}
        moving_to: {type: integer, nullable: true}
    Processors:
      type: object
      required: [uptime_ms, processors]
      properties:
        uptime_ms: {type: integer}
        processors:
          type: array
          items:
            type: object
            required: [processor, busy_ms, jobs, flows]
            properties:
              processor: {type: integer}
              busy_ms: {type: integer}
              jobs: {type: integer}
              queue: {type: integer, nullable: true}
              received: {type: integer, nullable: true}
              sent: {type: integer, nullable: true}
              passed: {type: integer, nullable: true}
              dropped: {type: integer, nullable: true}
              out_of_order: {type: integer, nullable: true}
              flows: {type: integer}
    ScheduleNodes:
      type: object
      required: [nodes]
      properties:
        nodes: {type: array, items: {$ref: "#/components/schemas/ScheduleNode"}}
        processors:
          description: Those of the node that answers
          type: array
          items:
            type: object
            required: [node, processor, containers_ms]
            properties:
              node: {type: integer}
              processor: {type: integer}
              containers_ms: {type: integer}
    ScheduleNode:
      type: object
      required: [node, live, replicas, cpu_millis, cpu_free_millis, memory_bytes, memory_free_bytes,
        storage_free_bytes, bandwidth_free, gpus, gpu_free_millis, gpu_model, draining, labels]
      properties:
        node: {type: integer}
        live: {type: boolean}
        replicas: {type: integer}
        cpu_millis: {type: integer}
        cpu_free_millis: {type: integer}
        memory_bytes: {type: integer}
        memory_free_bytes: {type: integer}
        storage_free_bytes: {type: integer}
        bandwidth_free: {type: integer}
        gpus: {type: integer}
        gpu_free_millis: {type: integer}
        gpu_model: {type: string, nullable: true}
        draining: {type: boolean}
        labels: {type: string, nullable: true}
    Migrations:
      type: object
      required: [in_progress, ended]
      properties:
        in_progress: {type: array, items: {$ref: "#/components/schemas/Migration"}}
        ended: {type: array, items: {$ref: "#/components/schemas/EndedMigration"}}
    Migration:
      type: object
      required: [replica, from, to, reason]
      properties:
        replica: {type: string}
        from: {type: integer}
        to: {type: integer}
        reason: {type: string}
    EndedMigration:
      type: object
      required: [replica, from, to, reason, result, rounds, sent_bytes, duration_us, pause_us]
      properties:
        replica: {type: string}
        from: {type: integer}
        to: {type: integer, nullable: true}
        reason: {type: string}
        result: {type: string}
        rounds: {type: integer, nullable: true}
        sent_bytes: {type: integer, nullable: true}
        duration_us: {type: integer, nullable: true}
        pause_us: {type: integer, nullable: true}
    MigrationResult:
      description: A dry run has no figures.
      type: object
      required: [replica, from, to, result]
      properties:
        replica: {type: string}
        from: {type: integer}
        to: {type: integer}
        result: {type: string}
        dry_run: {type: boolean}
        rounds: {type: integer, nullable: true}
        sent_bytes: {type: integer, nullable: true}
        duration_us: {type: integer, nullable: true}
        pause_us: {type: integer, nullable: true}
    Images:
      type: object
      required: [images]
      properties:
        images: {type: array, items: {$ref: "#/components/schemas/Image"}}
    Image:
      type: object
      required: [name, digest, size_bytes, nodes]
      properties:
        name: {type: string, nullable: true}
        digest: {type: string}
        size_bytes: {type: integer}
        nodes: {type: string}
        code_bytes: {type: integer}
    Change:
      description: A dry run has further fields, which say where replicas would go.
      type: object
      additionalProperties: true
      required: [result]
      properties:
        result: {type: string}
        revision: {type: integer}
    Drain:
      type: object
      required: [node, live, draining, done, connections, replicas, images]
      properties:
        node: {type: integer}
        live: {type: boolean}
        draining: {type: boolean}
        done: {type: boolean}
        connections: {type: integer, nullable: true}
        replicas: {type: array, items: {type: object}}
        images: {type: array, items: {type: object}}
    Security:
      type: object
      properties:
        is_locked: {type: boolean}
        has_key: {type: boolean}
        master_keys: {type: string, nullable: true}
        master_key_in_use: {type: string, nullable: true}
        is_master_key_replaced: {type: boolean}
        left_to_reseal: {type: integer}
        is_rotating: {type: boolean}
        is_token_rotating: {type: boolean}
        backup_unix_ms: {type: integer, nullable: true}
        users: {type: integer}
        secrets: {type: integer}
        certificates: {type: integer}
        audit_records: {type: integer}
        audit_hash: {type: string}
        anchored_record: {type: integer, nullable: true}
        anchor_position: {type: integer, nullable: true}
    SecurityChange:
      type: object
      properties:
        result: {type: string}
        unconfirmed_nodes: {type: string, nullable: true}
    ExposedClient:
      type: object
      properties:
        protocol: {type: string}
        address: {type: string, nullable: true}
        user: {type: string}
        has_tls: {type: boolean}
        seconds_ago: {type: integer}
    AuditRecord:
      type: object
      properties:
        number: {type: integer}
        unix_ms: {type: integer}
        actor: {type: string}
        text: {type: string}
        hash: {type: string}
    Refusal:
      type: object
      properties:
        seconds_ago: {type: integer}
        count: {type: integer}
        address: {type: string, nullable: true}
        user: {type: string, nullable: true}
        reason: {type: string}
        permission: {type: string, nullable: true}
    User:
      type: object
      properties:
        name: {type: string}
        is_enabled: {type: boolean}
        passwords: {type: integer}
        certificates: {type: integer}
        rules: {type: string}
    Rules:
      type: object
      properties:
        rules: {type: string}
    Secret:
      type: object
      properties:
        name: {type: string}
        bytes: {type: integer}
    HostName:
      type: object
      properties:
        name: {type: string}
    ClientAuthority:
      type: object
      properties:
        name: {type: string}
        subjects: {type: string}
        expires_unix_seconds: {type: integer}
        days_left: {type: integer}
    FrontDoor:
      type: object
      properties:
        is_open: {type: boolean}
        http_port: {type: integer, nullable: true}
        https_port: {type: integer, nullable: true}
        redirect_port: {type: integer, nullable: true}
    Acme:
      type: object
      properties:
        directory: {type: string, nullable: true}
        email: {type: string, nullable: true}
        hosts:
          type: array
          items:
            type: object
            properties:
              host: {type: string}
              state: {type: string, enum: [pending, valid, failing, expired]}
              expires_unix_seconds: {type: integer, nullable: true}
              days_left: {type: integer, nullable: true}
              next_order_seconds: {type: integer, nullable: true}
              failures: {type: integer}
              error: {type: string, nullable: true}
    OwnCertificate:
      type: object
      properties:
        name: {type: string}
        hosts: {type: string}
        expires_unix_seconds: {type: integer}
        days_left: {type: integer}
