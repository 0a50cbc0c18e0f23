openapi: 3.1.0
info:
  title: dialkv
  version: "1"
  license: {name: Apache-2.0, identifier: Apache-2.0}
  description: |
    Reads and writes the keyspaces of a dialkv cluster through any node that was started with --api.

    A key is the rest of the path. Escape its slashes as %2F; those that are not escaped are accepted, too.
    Errors are problem details (RFC 9457). A write whose problem has maybe_applied may have been applied.
    Every GET may also be a HEAD. If-Match and If-None-Match work on all reads and on the writes of one key.
    Any other write with a condition is refused. So is a body where none is described, unless it is empty, such as {} or null.
    An empty Kv- header counts as absent, except that a write of a key with an empty Kv-TTL or Kv-Lease needs a value in the other one.
servers:
  - {url: "http://127.0.0.1:7480"}
security:
  - {}
  - token: []
  - certificate: []
paths:
  /v1/openapi.yaml:
    get:
      operationId: describe
      summary: This document
      responses:
        "200":
          description: the document
          content:
            application/yaml: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
  /v1/keyspaces:
    get:
      operationId: listKeyspaces
      summary: List the keyspaces
      parameters:
        - {$ref: "#/components/parameters/Session"}
        - {$ref: "#/components/parameters/Timeout"}
      responses:
        "200":
          description: all keyspaces
          headers: {Kv-Session: {$ref: "#/components/headers/Session"}}
          content:
            application/json: {schema: {$ref: "#/components/schemas/Keyspaces"}}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
    post:
      operationId: createKeyspace
      summary: Create a keyspace
      description: Requires the admin permission for the cluster. Returns when all groups are ready, within a minute.
      parameters:
        - {name: Kv-Timeout, in: header, description: "how long to try, up to 1m", schema: {type: string, default: 1m}}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/NewKeyspace"}}
      responses:
        "200":
          description: the keyspace is ready
          content:
            application/json: {schema: {$ref: "#/components/schemas/Done"}}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "409": {$ref: "#/components/responses/Problem"}
        "413": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
        "504": {$ref: "#/components/responses/Problem"}
  /v1/keyspaces/{keyspace}/keys:
    parameters:
      - {$ref: "#/components/parameters/Keyspace"}
    get:
      operationId: scan
      summary: Read a range of keys in pages
      description: |
        The pages of one group show one view, which the node keeps for a minute. If the keys are in several
        groups, one_instant is false, and each page shows the present. All pages need the same parameters.
        After Compacted the view is lost: pass the last key as from, or as to with reverse, to continue in a later state.
      parameters:
        - {name: prefix, in: query, description: only keys that begin with it, schema: {type: string}}
        - {name: from, in: query, description: only keys from this one on, schema: {type: string}}
        - {name: to, in: query, description: only keys below this one, schema: {type: string}}
        - {name: limit, in: query, description: the maximum number of keys per page, schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
        - {name: reverse, in: query, description: from the last key down, schema: {type: boolean, default: false}}
        - {name: keys_only, in: query, description: leave out the values, schema: {type: boolean, default: false}}
        - {name: page, in: query, description: the field next of the previous page, schema: {type: string}}
        - {name: count, in: query, description: "return only the number of keys in the range", schema: {type: boolean, default: false}}
        - {$ref: "#/components/parameters/Level"}
        - {$ref: "#/components/parameters/Session"}
        - {$ref: "#/components/parameters/Timeout"}
      responses:
        "200":
          description: a page
          headers: {Kv-Session: {$ref: "#/components/headers/Session"}}
          content:
            application/json: {schema: {$ref: "#/components/schemas/Page"}}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "410": {$ref: "#/components/responses/Problem"}
        "413": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
  /v1/keyspaces/{keyspace}/keys/{key}:
    parameters:
      - {$ref: "#/components/parameters/Keyspace"}
      - {$ref: "#/components/parameters/Key"}
    get:
      operationId: get
      summary: Read a key
      description: |
        With "Accept: application/octet-stream" the response is the exact value, unless application/json has a
        higher weight. A key with several values, or with members or fields, has only JSON: it is a Conflict
        unless Accept also names application/json. With raw the response is the exact value or a problem, whatever
        Accept says.
      parameters:
        - {$ref: "#/components/parameters/Level"}
        - {$ref: "#/components/parameters/Session"}
        - {$ref: "#/components/parameters/Timeout"}
        - {$ref: "#/components/parameters/IfMatch"}
        - {$ref: "#/components/parameters/IfChanged"}
        - {$ref: "#/components/parameters/Raw"}
      responses:
        "200":
          description: what the key holds
          headers:
            Kv-Remaining-Ms: {$ref: "#/components/headers/Remaining"}
            Kv-Revision: {$ref: "#/components/headers/Revision"}
            ETag: {$ref: "#/components/headers/ETag"}
            Kv-Context: {$ref: "#/components/headers/Context"}
            Kv-Session: {$ref: "#/components/headers/Session"}
          content:
            application/json: {schema: {$ref: "#/components/schemas/Reply"}}
            application/octet-stream: {schema: {type: string, format: binary}}
        "304": {$ref: "#/components/responses/NotModified"}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "409": {$ref: "#/components/responses/Problem"}
        "410": {$ref: "#/components/responses/Problem"}
        "412": {$ref: "#/components/responses/Problem"}
        "413": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
    head:
      operationId: head
      summary: Ask whether a key exists, and for its revision or context
      parameters:
        - {$ref: "#/components/parameters/Level"}
        - {$ref: "#/components/parameters/Session"}
        - {$ref: "#/components/parameters/Timeout"}
        - {$ref: "#/components/parameters/IfMatch"}
        - {$ref: "#/components/parameters/IfChanged"}
        - {$ref: "#/components/parameters/Raw"}
      responses:
        "200":
          description: the key exists
          headers:
            Kv-Remaining-Ms: {$ref: "#/components/headers/Remaining"}
            Kv-Revision: {$ref: "#/components/headers/Revision"}
            ETag: {$ref: "#/components/headers/ETag"}
            Kv-Context: {$ref: "#/components/headers/Context"}
            Kv-Session: {$ref: "#/components/headers/Session"}
        "304": {$ref: "#/components/responses/NotModified"}
        default:
          description: the request failed, with the status of a GET; 404 if the key is absent
          headers:
            ETag: {$ref: "#/components/headers/ETag"}
            Kv-Remaining-Ms: {$ref: "#/components/headers/Remaining"}
            Kv-Revision: {$ref: "#/components/headers/Revision"}
            Kv-Context: {$ref: "#/components/headers/Context"}
            Kv-Session: {$ref: "#/components/headers/Session"}
            Retry-After: {$ref: "#/components/headers/RetryAfter"}
    put:
      operationId: put
      summary: Set a key
      parameters:
        - {$ref: "#/components/parameters/IfMatch"}
        - {$ref: "#/components/parameters/IfNoneMatch"}
        - {$ref: "#/components/parameters/Context"}
        - {$ref: "#/components/parameters/TTL"}
        - {$ref: "#/components/parameters/KeepTTL"}
        - {$ref: "#/components/parameters/Lease"}
        - {$ref: "#/components/parameters/W"}
        - {$ref: "#/components/parameters/Session"}
        - {$ref: "#/components/parameters/Timeout"}
        - {$ref: "#/components/parameters/Raw"}
      requestBody:
        description: the value, of up to 1 MiB. It is stored as it is, whatever the Content-Type
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "200":
          description: the write was applied
          headers:
            ETag: {$ref: "#/components/headers/ETag"}
            Kv-Context: {$ref: "#/components/headers/Context"}
            Kv-Session: {$ref: "#/components/headers/Session"}
          content:
            application/json: {schema: {$ref: "#/components/schemas/Reply"}}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "409": {$ref: "#/components/responses/Problem"}
        "410": {$ref: "#/components/responses/Problem"}
        "413": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
        "504": {$ref: "#/components/responses/Problem"}
        "507": {$ref: "#/components/responses/Problem"}
    delete:
      operationId: delete
      summary: Delete a key
      parameters:
        - {$ref: "#/components/parameters/IfMatch"}
        - {$ref: "#/components/parameters/IfNoneMatch"}
        - {$ref: "#/components/parameters/Context"}
        - {$ref: "#/components/parameters/W"}
        - {$ref: "#/components/parameters/Session"}
        - {$ref: "#/components/parameters/Timeout"}
        - {$ref: "#/components/parameters/Raw"}
      responses:
        "200":
          description: the write was applied
          headers:
            ETag: {$ref: "#/components/headers/ETag"}
            Kv-Context: {$ref: "#/components/headers/Context"}
            Kv-Session: {$ref: "#/components/headers/Session"}
          content:
            application/json: {schema: {$ref: "#/components/schemas/Reply"}}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "409": {$ref: "#/components/responses/Problem"}
        "410": {$ref: "#/components/responses/Problem"}
        "413": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
        "504": {$ref: "#/components/responses/Problem"}
    post:
      operationId: update
      summary: Update a key atomically
      description: |
        Compares and sets, adds to a number, sets or removes a TTL, or changes a set or a map. For sets and maps,
        found tells whether the member or the field was there before. The TTL of an absent key is NotFound.
      parameters:
        - {$ref: "#/components/parameters/IfMatch"}
        - {$ref: "#/components/parameters/IfNoneMatch"}
        - {$ref: "#/components/parameters/TTL"}
        - {$ref: "#/components/parameters/KeepTTL"}
        - {$ref: "#/components/parameters/W"}
        - {$ref: "#/components/parameters/Session"}
        - {$ref: "#/components/parameters/Timeout"}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/Update"}}
      responses:
        "200":
          description: the write was applied
          headers:
            ETag: {$ref: "#/components/headers/ETag"}
            Kv-Context: {$ref: "#/components/headers/Context"}
            Kv-Session: {$ref: "#/components/headers/Session"}
          content:
            application/json: {schema: {$ref: "#/components/schemas/Reply"}}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "409": {$ref: "#/components/responses/Problem"}
        "410": {$ref: "#/components/responses/Problem"}
        "413": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
        "504": {$ref: "#/components/responses/Problem"}
        "507": {$ref: "#/components/responses/Problem"}
  /v1/keyspaces/{keyspace}/leases:
    parameters:
      - {$ref: "#/components/parameters/Keyspace"}
    post:
      operationId: grant
      summary: Create a lease
      description: |
        Only for cp keyspaces. Keys that were put with Kv-Lease are deleted together when the lease expires, unless
        it is renewed within its ttl.
      parameters:
        - {$ref: "#/components/parameters/Session"}
        - {$ref: "#/components/parameters/Timeout"}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/Grant"}}
      responses:
        "200": {$ref: "#/components/responses/Lease"}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "409": {$ref: "#/components/responses/Problem"}
        "410": {$ref: "#/components/responses/Problem"}
        "413": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
        "504": {$ref: "#/components/responses/Problem"}
  /v1/keyspaces/{keyspace}/leases/{lease}:
    parameters:
      - {$ref: "#/components/parameters/Keyspace"}
      - {name: lease, in: path, required: true, schema: {type: integer, format: int64, minimum: 1}}
      - {name: key, in: query, description: "a key or {tag} of the lease's group, if the keyspace has several", schema: {type: string}}
      - {$ref: "#/components/parameters/Session"}
      - {$ref: "#/components/parameters/Timeout"}
    post:
      operationId: renew
      summary: Renew a lease for another ttl
      responses:
        "200": {$ref: "#/components/responses/Lease"}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "409": {$ref: "#/components/responses/Problem"}
        "410": {$ref: "#/components/responses/Problem"}
        "413": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
        "504": {$ref: "#/components/responses/Problem"}
    delete:
      operationId: revoke
      summary: Revoke a lease and delete its keys, at one revision
      responses:
        "200": {$ref: "#/components/responses/Lease"}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "409": {$ref: "#/components/responses/Problem"}
        "410": {$ref: "#/components/responses/Problem"}
        "413": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
        "504": {$ref: "#/components/responses/Problem"}
  /v1/keyspaces/{keyspace}/locks/{name}:
    parameters:
      - {$ref: "#/components/parameters/Keyspace"}
      - {name: name, in: path, required: true, schema: {type: string, minLength: 1}}
    post:
      operationId: lock
      summary: Acquire a lock
      description: |
        Only for cp keyspaces. It is the same lock as that of the Go client and of kvctl lock. It is a Conflict if
        others hold the lock. The caller renews its lease, and revokes the lease to release the lock, both with
        the key of the response as the parameter key.
      parameters:
        - {$ref: "#/components/parameters/Session"}
        - {$ref: "#/components/parameters/Timeout"}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/Acquire"}}
      responses:
        "200":
          description: the caller holds the lock
          headers: {Kv-Session: {$ref: "#/components/headers/Session"}}
          content:
            application/json: {schema: {$ref: "#/components/schemas/Lock"}}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "409": {$ref: "#/components/responses/Problem"}
        "410": {$ref: "#/components/responses/Problem"}
        "413": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
        "504": {$ref: "#/components/responses/Problem"}
        "507": {$ref: "#/components/responses/Problem"}
  /v1/keyspaces/{keyspace}/txn:
    parameters:
      - {$ref: "#/components/parameters/Keyspace"}
    post:
      operationId: transact
      summary: Run a conditional transaction
      description: Only for cp keyspaces. All keys must be in one group; those with the same {tag} are.
      parameters:
        - {$ref: "#/components/parameters/Session"}
        - {$ref: "#/components/parameters/Timeout"}
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/Txn"}}
      responses:
        "200":
          description: one of the lists was applied
          headers: {Kv-Session: {$ref: "#/components/headers/Session"}}
          content:
            application/json: {schema: {$ref: "#/components/schemas/TxnReply"}}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "409": {$ref: "#/components/responses/Problem"}
        "410": {$ref: "#/components/responses/Problem"}
        "413": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
        "504": {$ref: "#/components/responses/Problem"}
        "507": {$ref: "#/components/responses/Problem"}
  /v1/keyspaces/{keyspace}/watch:
    parameters:
      - {$ref: "#/components/parameters/Keyspace"}
    get:
      operationId: watch
      summary: Watch changes as server-sent events
      description: |
        Each change comes once. The data of an event is a Change. An event without data has only an ID. An event
        "progress" has a Change without events; the first event of a watch is one. An event "problem" has a
        Problem and ends the stream. After Unavailable, as without a majority, continue with Last-Event-ID at any
        node. After Compacted, as for an ID of a cp keyspace that was created again, read the present with a scan.

        With "Accept: text/event-stream", a watch that cannot begin for the moment gets a stream with only the
        problem in place of 503, so that an EventSource reconnects.
      parameters:
        - {name: key, in: query, description: only this key, schema: {type: string}}
        - {name: prefix, in: query, description: only keys that begin with it, schema: {type: string}}
        - {name: from, in: query, description: "the first revision; on ap 1, for all changes that the node still has", schema: {type: integer, format: int64, minimum: 0}}
        - {name: Last-Event-ID, in: header, description: "continue after this event; on ap also after a scan, with its Kv-Session", schema: {type: string}}
        - {$ref: "#/components/parameters/Session"}
        - {$ref: "#/components/parameters/Timeout"}
      responses:
        "200":
          description: a stream of events
          headers: {Kv-Session: {$ref: "#/components/headers/Session"}}
          content:
            text/event-stream: {schema: {type: string}}
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "403": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "410": {$ref: "#/components/responses/Problem"}
        "413": {$ref: "#/components/responses/Problem"}
        "500": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
components:
  securitySchemes:
    token: {type: http, scheme: bearer, description: as kvctl user token prints it}
    certificate: {type: mutualTLS, description: as kvctl cert client writes it}
  parameters:
    Keyspace: {name: keyspace, in: path, required: true, schema: {type: string, maxLength: 64}}
    Key: {name: key, in: path, required: true, schema: {type: string, minLength: 1}}
    Raw:
      name: raw
      in: query
      description: a read returns the exact value. Writes ignore it, so one URL serves for both. Without a value it is true
      allowEmptyValue: true
      schema: {type: boolean}
    Level:
      name: Kv-Level
      in: header
      description: the consistency level; by default strong on cp and causal on ap
      schema: {type: string, pattern: "^(strong|quorum|causal|read-your-writes|monotonic|eventual|bounded:.+)$"}
    Session: {name: Kv-Session, in: header, description: "the Kv-Session of an earlier response, at any node", schema: {type: string}}
    Context: {name: Kv-Context, in: header, description: "ap: the Kv-Context of a read, whose values the write replaces", schema: {type: string}}
    W: {name: Kv-W, in: header, description: "ap: the replicas that must hold the write", schema: {type: string, enum: [local, majority, all]}}
    Timeout: {name: Kv-Timeout, in: header, description: "how long to try, up to 1m; the default extends while data moves", schema: {type: string, default: 2s}}
    TTL: {name: Kv-TTL, in: header, description: "delete the key after this time, from 1ms to 876000h, unless it is put again or gets another TTL", schema: {type: string}}
    KeepTTL:
      name: Kv-Keep-TTL
      in: header
      description: "cp: leave the TTL or lease of an existing key as it is; Kv-TTL then applies only if the write creates the key"
      schema: {type: boolean}
    Lease: {name: Kv-Lease, in: header, description: "cp: delete the key when this lease expires or is revoked", schema: {type: integer, format: int64, minimum: 1}}
    IfChanged: {name: If-None-Match, in: header, description: "return 304 if the key has one of these ETags, or for * if it exists", schema: {type: string}}
    IfMatch: {name: If-Match, in: header, description: "only if the key has one of these ETags or revisions, or for * if it exists; on writes cp only", schema: {type: string}}
    IfNoneMatch: {name: If-None-Match, in: header, description: "cp: for * only if the key is absent, or else only if it has none of these ETags", schema: {type: string}}
  headers:
    ETag: {description: "cp: identifies the revision and the value of the key; it is opaque", schema: {type: string}}
    Revision: {description: "cp: the revision of the key that was read", schema: {type: integer, format: int64}}
    Remaining: {description: "milliseconds until the key expires; missing if it does not", schema: {type: integer, format: int64}}
    Context: {description: "ap: for a write that replaces what was read", schema: {type: string}}
    Session: {description: for later requests that must see what this one has read or written, schema: {type: string}}
    RetryAfter: {description: seconds, schema: {type: integer}}
  responses:
    NotModified:
      description: the key still has the ETag
      headers:
        Kv-Remaining-Ms: {$ref: "#/components/headers/Remaining"}
        Kv-Revision: {$ref: "#/components/headers/Revision"}
        ETag: {$ref: "#/components/headers/ETag"}
        Kv-Session: {$ref: "#/components/headers/Session"}
    Lease:
      description: the lease
      headers: {Kv-Session: {$ref: "#/components/headers/Session"}}
      content:
        application/json: {schema: {$ref: "#/components/schemas/Lease"}}
    Problem:
      description: the request failed
      headers:
        Kv-Remaining-Ms: {$ref: "#/components/headers/Remaining"}
        Kv-Revision: {$ref: "#/components/headers/Revision"}
        ETag: {$ref: "#/components/headers/ETag"}
        Kv-Context: {$ref: "#/components/headers/Context"}
        Kv-Session: {$ref: "#/components/headers/Session"}
        Retry-After: {$ref: "#/components/headers/RetryAfter"}
      content:
        application/problem+json: {schema: {$ref: "#/components/schemas/Problem"}}
  schemas:
    Content:
      description: What a key holds. Values that are not UTF-8 are in base64.
      type: object
      properties:
        value: {type: string}
        value_base64: {type: string}
        values: {type: array, items: {type: string}, description: "ap: all concurrent values, members of a set, or values of a map"}
        values_base64: {type: array, items: {type: string}}
        fields: {type: array, items: {type: string}, description: of a map}
        remaining_ms: {type: array, items: {type: number}, description: "of each of values, 0 if it does not expire; on cp of the value"}
    Proof:
      description: The replica that served the read, and how stale the result may be.
      type: object
      properties:
        level_asked: {type: string}
        level_served: {type: string}
        node: {type: string}
        group: {type: string}
        role: {type: string}
        term: {type: integer, format: int64}
        waited_ms: {type: number}
        staleness_ms: {type: number}
        degraded: {type: boolean}
    Answer:
      allOf: [{$ref: "#/components/schemas/Content"}, {$ref: "#/components/schemas/Proof"}]
      type: object
      required: [outcome]
      properties:
        outcome: {type: string, enum: [ok, fail, unknown]}
        found: {type: boolean}
        revision: {type: integer, format: int64, description: "cp: of the write that put the value there"}
        replaced: {type: integer, format: int64, description: "cp: the revision that the write replaced, or 0"}
        created: {type: integer, format: int64}
        version: {type: integer, format: int64}
        lease: {type: integer, format: int64}
        context: {type: string}
        acked: {type: integer, description: "ap: replicas that hold the write"}
        wanted: {type: integer, description: "ap: replicas that were required"}
    Reply:
      allOf: [{$ref: "#/components/schemas/Answer"}]
      unevaluatedProperties: false
    Problem:
      description: An error, with what the request has found out. After a Conflict that is what the key holds.
      allOf: [{$ref: "#/components/schemas/Answer"}]
      type: object
      required: [title, status, detail, code, maybe_applied]
      properties:
        title: {type: string}
        status: {type: integer}
        detail: {type: string}
        code: {type: string, description: "such as Conflict, Unavailable or Unknown"}
        try: {type: string, description: what to do}
        maybe_applied: {type: boolean, description: the write may have been applied}
        retry_after_ms: {type: number}
      unevaluatedProperties: false
    Keyspaces:
      type: object
      required: [keyspaces]
      additionalProperties: false
      properties:
        keyspaces:
          type: array
          items:
            type: object
            required: [name, mode, groups]
            additionalProperties: false
            properties:
              name: {type: string}
              mode: {type: string, enum: [cp, ap]}
              conflict: {type: string, enum: [lww, siblings, counter, set, map]}
              w: {type: string, enum: [local, majority, all]}
              durability: {type: string, enum: [fsync, os, memory]}
              leader_zone: {type: string}
              quota_bytes: {type: integer}
              read_only: {type: boolean, description: "writes are rejected with 403"}
              groups: {type: integer}
    NewKeyspace:
      type: object
      required: [name, mode]
      additionalProperties: false
      properties:
        name: {type: string, maxLength: 64}
        mode: {type: string, enum: [cp, ap]}
        groups: {type: integer, minimum: 0, description: "the number of shards, 1 by default; kvctl keyspace alter changes it"}
        replicas: {type: integer, minimum: 0, description: "the replication factor; by default the number of nodes, up to 5"}
        conflict: {type: string, enum: [lww, siblings, counter, set, map], description: "ap: lww by default"}
        w: {type: string, enum: [local, majority, all], description: "ap: local by default"}
        durability: {type: string, enum: [fsync, os, memory], description: "ap: fsync by default"}
        leader_zone: {type: string, description: "cp: the zone that its leaders prefer"}
        quota_bytes: {type: integer, minimum: 0, description: "the size from which new data is rejected with 507; none by default"}
    Done:
      type: object
      required: [outcome]
      additionalProperties: false
      properties:
        outcome: {type: string, const: ok}
    Page:
      allOf: [{$ref: "#/components/schemas/Proof"}]
      type: object
      required: [outcome, items, one_instant]
      properties:
        outcome: {type: string, const: ok}
        items:
          type: array
          items:
            allOf: [{$ref: "#/components/schemas/Content"}]
            type: object
            required: [key]
            properties:
              key: {type: string}
              revision: {type: integer, format: int64}
              created: {type: integer, format: int64}
              version: {type: integer, format: int64}
              lease: {type: integer, format: int64}
            unevaluatedProperties: false
        count: {type: integer, format: int64, description: "of all keys in the range, for count=true"}
        next: {type: string, description: the parameter page of the next request; absent on the last page}
        one_instant: {type: boolean}
        revision: {type: integer, format: int64, description: "cp: of the view; a watch from the next one misses nothing"}
        context: {type: string}
      unevaluatedProperties: false
    Update:
      type: object
      additionalProperties: false
      minProperties: 1
      maxProperties: 1
      properties:
        incr: {type: integer, format: int64, description: what to add to the decimal number in the key; an absent key is 0}
        set_ttl: {type: string, description: "cp: delete the key after this time, such as 30s, in place of its TTL or lease"}
        remove_ttl: {type: boolean, enum: [true], description: "cp: remove the TTL or lease of the key, so that it stays"}
        cas:
          description: "cp: set the key to value if it has the value expect"
          type: object
          additionalProperties: false
          minProperties: 2
          maxProperties: 2
          properties:
            expect: {type: string}
            expect_base64: {type: string}
            value: {type: string}
            value_base64: {type: string}
        add: {type: string, description: "ap: add a member to a set"}
        remove: {type: string, description: "ap: remove a member from a set"}
        put_field:
          description: "ap: set a field of a map"
          type: object
          required: [field]
          additionalProperties: false
          minProperties: 2
          maxProperties: 2
          properties:
            field: {type: string}
            value: {type: string}
            value_base64: {type: string}
        remove_field: {type: string, description: "ap: remove a field of a map"}
    Grant:
      type: object
      required: [ttl]
      additionalProperties: false
      properties:
        ttl: {type: string, description: "such as 30s"}
        key: {type: string, description: "a key or {tag} of the group that gets the lease; required if the keyspace has several"}
    Lease:
      type: object
      required: [outcome, lease]
      additionalProperties: false
      properties:
        outcome: {type: string, const: ok}
        lease: {type: integer, format: int64, description: its ID within its group}
        full_id: {type: integer, format: int64, description: "in a keyspace with several groups: use it in place of the ID, so that a key of another group is rejected"}
        ttl_ms: {type: number}
    Acquire:
      type: object
      required: [ttl]
      additionalProperties: false
      properties:
        ttl: {type: string, description: "how long the lock is held without a renewal, such as 30s"}
        wait: {type: string, description: "how long to wait in the queue of the lock, up to 1h; no wait by default"}
    Lock:
      type: object
      required: [outcome, lease, ttl_ms, valid_ms, path, key, revision]
      additionalProperties: false
      properties:
        outcome: {type: string, const: ok}
        lease: {type: integer, format: int64, description: its ID}
        ttl_ms: {type: number}
        valid_ms: {type: number, description: "the lease lives at least this long, counted from when the request was sent"}
        path: {type: string, description: "of the lease: a POST renews the lock, and a DELETE releases it"}
        key: {type: string, description: "of the holder; it exists while the lock is held"}
        revision: {type: integer, format: int64, description: "the fencing token: the revision that created the key, which increases with each holder"}
    Txn:
      type: object
      additionalProperties: false
      properties:
        if:
          type: array
          items:
            type: object
            required: [key, target, relation]
            additionalProperties: false
            properties:
              key: {type: string}
              target: {type: string, enum: [value, version, created, changed, lease]}
              relation: {type: string, enum: ["=", "!=", "<", ">"]}
              value: {type: string, description: for the target value}
              value_base64: {type: string}
              number: {type: integer, format: int64, minimum: 0, description: for all other targets; those of an absent key are 0}
        then: {$ref: "#/components/schemas/Steps"}
        else: {$ref: "#/components/schemas/Steps"}
    Steps:
      description: Up to 1024 steps.
      type: array
      items:
        type: object
        required: [op, key]
        additionalProperties: false
        properties:
          op: {type: string, enum: [get, put, delete, incr, set-ttl, remove-ttl]}
          key: {type: string}
          value: {type: string, description: of a put}
          value_base64: {type: string}
          delta: {type: integer, format: int64, description: of an incr}
          lease: {type: integer, format: int64, minimum: 0, description: "of a put: delete the key when this lease expires or is revoked"}
          ttl: {type: string, description: "of a put, an incr or a set-ttl: delete the key after this time, such as 30s"}
          keep_ttl: {type: boolean, description: "of a put or an incr: as the header Kv-Keep-TTL"}
    TxnReply:
      allOf: [{$ref: "#/components/schemas/Proof"}]
      type: object
      required: [outcome, held, branch, revision, steps]
      properties:
        outcome: {type: string, const: ok}
        held: {type: boolean, description: all comparisons held}
        branch: {type: string, enum: [then, else]}
        revision: {type: integer, format: int64}
        steps:
          type: array
          items:
            allOf: [{$ref: "#/components/schemas/Content"}]
            type: object
            required: [op, key, found]
            properties:
              op: {type: string}
              key: {type: string}
              found: {type: boolean, description: the key was there before the step}
              revision: {type: integer, format: int64}
              replaced: {type: integer, format: int64}
            unevaluatedProperties: false
      unevaluatedProperties: false
    Change:
      description: The changes of one revision of a group or, on ap, of one write.
      type: object
      required: [revision, group, events]
      additionalProperties: false
      properties:
        revision: {type: integer, format: int64}
        group: {type: string, description: revisions of different groups do not compare}
        events:
          type: array
          items:
            allOf: [{$ref: "#/components/schemas/Content"}]
            type: object
            required: [key]
            properties:
              key: {type: string}
              gone: {type: boolean, description: the key was deleted}
              expired: {type: boolean}
              replaced: {type: integer, format: int64}
              version: {type: integer, format: int64}
              lease: {type: integer, format: int64}
              dot: {type: string, description: "ap: identifies the write"}
            unevaluatedProperties: false
