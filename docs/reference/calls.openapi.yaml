openapi: 3.1.0
info:
  title: The calls of a pbft gateway
  version: "1"
  description: >-
    Calls a replicated service, follows its feed and exports its state. Outside test networks, a caller needs a client certificate or
    the gateway's Unix socket. A user of the gateway's account may also send a token from POST /v3/auth/authenticate.
  license: { name: Apache-2.0, identifier: Apache-2.0 }
servers:
  - url: http://127.0.0.1:2379
security: [{}, { certificate: [] }, { certificate: [], token: [] }, { token: [] }]
paths:
  /v1/call:
    post:
      operationId: call
      summary: Run an operation exactly once, or read
      parameters:
        - name: Idempotency-Key
          in: header
          description: Required unless read is true. Send the same key with every attempt of one call. It may be in double quotes.
          schema: { type: string, minLength: 1 }
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Request" }
      responses:
        "200":
          description: The service has answered, perhaps with a refusal.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Answer" }
        "400": { $ref: "#/components/responses/Malformed" }
        "401": { $ref: "#/components/responses/NotAuthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409":
          $ref: "#/components/responses/Error"
          description: An earlier attempt with this key has no answer yet. Repeat the call with the same key.
        "422":
          $ref: "#/components/responses/Error"
          description: The key was used for another call.
        "429": { $ref: "#/components/responses/Busy" }
        "500":
          $ref: "#/components/responses/Error"
          description: The call has run and its result is gone, or nobody knows whether it has run. Do not repeat it.
        "501": { $ref: "#/components/responses/WrongService" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Timeout" }
  /v1/calls:
    get:
      operationId: follow
      summary: Follow the feed of calls
      parameters:
        - name: after
          in: query
          description: Start after the call with this number. Without it, the stream starts with the next call.
          schema: { type: integer, format: int64, minimum: 0 }
        - name: topic
          in: query
          description: Send only the events of this topic.
          schema: { type: string, minLength: 1 }
        - name: Last-Event-ID
          in: header
          description: The last id that was received. It replaces after.
          schema: { type: integer, format: int64, minimum: 0 }
      responses:
        "200":
          description: >-
            Server-sent events. One with an id and data holds a SettledCall, and one with only an id gives the position. An event of
            the type gone or error holds an Error, and ends the stream.
          content:
            text/event-stream:
              schema: { type: string }
        "400": { $ref: "#/components/responses/Malformed" }
        "401": { $ref: "#/components/responses/NotAuthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "410":
          $ref: "#/components/responses/Error"
          description: The next call has left the history. Export the state, and follow from its number.
        "429": { $ref: "#/components/responses/Busy" }
        "501": { $ref: "#/components/responses/WrongService" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Timeout" }
  /v1/state:
    get:
      operationId: export
      summary: Export the state as it was after one call
      responses:
        "200":
          description: One StateLine on each line. If the export fails later, the response is cut off without its regular end.
          content:
            application/jsonl:
              schema: { type: string }
        "400": { $ref: "#/components/responses/Malformed" }
        "401": { $ref: "#/components/responses/NotAuthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "429": { $ref: "#/components/responses/Busy" }
        "501": { $ref: "#/components/responses/WrongService" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Timeout" }
components:
  securitySchemes:
    certificate: { type: mutualTLS }
    token: { type: apiKey, in: header, name: Authorization }
  responses:
    Error:
      description: The request has failed.
      content: &error
        application/json:
          schema: { $ref: "#/components/schemas/Error" }
    Malformed: { description: "The request is malformed or too large, or a write has no key.", content: *error }
    NotAuthenticated: { description: "The caller is not authenticated, or its login has ended.", content: *error }
    Forbidden: { description: "The caller lacks a right, or the request comes from a web page.", content: *error }
    Busy: { description: "The gateway has too many requests. Repeat this one.", content: *error }
    WrongService: { description: "The cluster's service does not offer this, or the cluster has not migrated.", content: *error }
    Unavailable: { description: "This attempt had no effect. Repeat it, with the same key.", content: *error }
    Timeout: { description: "No answer came in time, so the outcome is unknown. Repeat the request, with the same key.", content: *error }
  schemas:
    Request:
      type: object
      additionalProperties: false
      oneOf: [{ required: [operation] }, { required: [operation_base64] }]
      properties:
        operation: { type: string }
        operation_base64: { type: string, contentEncoding: base64, description: An operation that is not UTF-8. }
        read: { type: boolean, default: false, description: Refuse the operation if it would change anything. }
        receipt: { type: boolean, default: false, description: Add a receipt to the answer. }
    Answer:
      type: object
      additionalProperties: false
      required: [ok]
      oneOf: [{ required: [result] }, { required: [result_base64] }, { required: [refused] }]
      properties:
        ok: { type: boolean }
        result: { type: string }
        result_base64: { type: string, contentEncoding: base64, description: A result that is not UTF-8. }
        refused: { type: string, description: The reason why the call had no effect. }
        failed: { type: boolean, description: That reason is a defect of the program. }
        number: { type: integer, format: int64, description: The call's number in the feed. A read has none. }
        receipt: { type: string, description: The text of a file for pbft receipt verify. }
    SettledCall:
      type: object
      description: The parts of a call that the caller may see.
      additionalProperties: false
      required: [number, writes, events]
      properties:
        number: { type: integer, format: int64 }
        time: { $ref: "#/components/schemas/Time" }
        version: { type: integer }
        account: { type: string }
        user: { type: string }
        client: { type: string }
        timer: { type: string, description: The name of the timer that has made the call. }
        operation: { type: string }
        result: { type: string }
        refused: { type: string }
        failed: { type: boolean }
        writes:
          type: object
          description: The new value of each key, or null if it was deleted.
          additionalProperties: { type: [string, "null"] }
        events:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [topic, text]
            properties: { topic: { type: string }, text: { type: string } }
        timers:
          type: object
          description: Each timer that was set, or null if it has ended.
          additionalProperties:
            type: [object, "null"]
            additionalProperties: false
            required: [time, operation]
            properties: { time: { $ref: "#/components/schemas/Time" }, operation: { type: string } }
    StateLine:
      type: object
      additionalProperties: false
      oneOf: [{ required: [number] }, { required: [key, value] }, { required: [timer, time, operation] }, { required: [end] }]
      properties:
        number: { type: integer, format: int64, description: "In the first line, the number of the last call." }
        version: { type: integer, description: The version of the service. }
        end: { const: true, description: Marks the last line. }
        partial: { type: boolean, description: The caller may read only a part of the state. }
        key: { type: string }
        value: { type: string }
        timer: { type: string }
        time: { $ref: "#/components/schemas/Time" }
        operation: { type: string }
    Time: { type: integer, minimum: 0, description: Microseconds since 1970. }
    Error:
      type: object
      required: [code, message]
      properties:
        code: { type: integer, description: The status code of gRPC. }
        message: { type: string }
