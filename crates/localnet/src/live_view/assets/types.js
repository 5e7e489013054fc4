// The types of the server's stream and of the recording. Times are microseconds since 1970.

/**
 * @typedef {number | "client"} Party
 *
 * @typedef {object} Replica The figures are the replica's own claims, and null if it is unreachable.
 * @property {number} id
 * @property {string | null} organisation
 * @property {"running" | "paused" | "killed" | null} process
 * @property {boolean} reachable
 * @property {"primary" | "backup" | "learner" | null} role
 * @property {number | null} view
 * @property {boolean} active False during a view change.
 * @property {number | null} executed
 * @property {number | null} low_watermark
 * @property {number | null} high_watermark
 * @property {number | null} lag
 * @property {string} health
 * @property {string | null} strategy
 * @property {boolean} accused
 *
 * @typedef {{kind: string, signer: number, view: number, sequence: number | null, digest: string | null, signature: string,
 *   sent_to: number[]}} Statement
 * @typedef {{id: string, accused: number, is_member: boolean, epoch: number, view: number, description: string,
 *   statements: Statement[]}} Evidence
 * @typedef {{severity: string, code: string, message: string, advice: string}} Finding
 *
 * @typedef {object} State
 * @property {number} time
 * @property {"devnet" | "cluster"} mode
 * @property {string} name
 * @property {string} service
 * @property {number} protocol_version
 * @property {number} epoch
 * @property {number} f
 * @property {number} quorum
 * @property {number} faults
 * @property {boolean} load
 * @property {string | null} busy
 * @property {Replica[]} replicas
 * @property {[number, number][]} cut
 * @property {{name: string, description: string}[]} strategies
 * @property {Finding[]} findings
 * @property {{id: number, key: string, organisation: ?string, address: string}[]} members
 * @property {Evidence[]} evidence
 *
 * @typedef {object} Message
 * @property {number | string} id
 * @property {string} kind
 * @property {Party} from
 * @property {Party} to
 * @property {number} sent
 * @property {number | null} received
 * @property {number | null} epoch
 * @property {number | null} view
 * @property {number | null} sequence
 * @property {string | null} digest
 * @property {Party | null} signer
 * @property {string | null} signature
 * @property {Record<string, string | number | boolean>} fields
 *
 * @typedef {{time: number, kind: string, replica: number | null, view: number | null, text: string}} ClusterEvent
 * @typedef {{per_second: number, p50_ms: number | null, p99_ms: number | null}} Sample
 * @typedef {{n: number, f: number, quorum: number, hasFastPath: boolean}} Size
 *
 * @typedef {object} Round The messages of one diagram: a request in one view, a view change or a checkpoint.
 * @property {string} key
 * @property {"request" | "view-change" | "checkpoint"} type
 * @property {number | null} view
 * @property {number | null} sequence
 * @property {Size} size The cluster's size at the time.
 * @property {number} time
 * @property {string[]} phases The message kinds, one for each column.
 * @property {Step[]} steps
 *
 * @typedef {object} Step A message and its place in the playback.
 * @property {Message} message
 * @property {number} column
 * @property {number} end The playback position, in columns, at which the message arrives.
 *
 * @typedef {{kind: string, holder: Party, signers: number[], proposer: number | null, needed: number}} Quorum
 */

export {};
