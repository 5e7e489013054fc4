// The steps of the guided tour. Each acts on the real cluster, waits for the effect and returns its explanation.

import { hasStore } from "./api.js";
import { plural } from "./format.js";
import { isUnanimous, skipsCommit } from "./quorums.js";
import { messagesOf, primaryOf, proposedDigests } from "./rounds.js";

/** @import { Round, State } from "./types.js" */
/**
 * @typedef {object} Context
 * @property {() => State} state
 * @property {typeof import("./api.js").control} control
 * @property {<T>(what: string, probe: () => T) => Promise<NonNullable<T>>} until Waits for a true result of `probe`.
 * @property {(what: string, matches: (round: Round) => boolean) => Promise<Round>} recorded Waits for a matching round.
 * @property {(round: Round, from?: number, until?: number) => void} play
 * @property {() => void} revealEvidence
 * @property {Round} [first] The round that the first three steps explain.
 *
 * @typedef {{title: string, button: string, working: string, run: (tour: Context) => Promise<string>}} TourStep
 */

// After a replica was down, the others need about nine batches to trust the fast path again (R31).
const MAX_FAST_PATH_WRITES = 40;

/**
 * The primary and its view, if every replica is running, honest and in that view.
 * @param {State} state
 */
function settledPrimary({ replicas, faults }) {
  const primary = replicas.find((replica) => replica.role === "primary");
  const settled = faults === 0 && replicas.every(({ active, view }) => active && view === primary?.view);
  return settled ? primary : undefined;
}

/** @param {Context} tour */
async function heal(tour) {
  await tour.control({ action: "reset" });
  const before = tour.state();
  const healthy = () => tour.state().replicas.every((replica) => replica.health === "ok");
  return tour.until("every replica to join one view", () => tour.state() !== before && healthy() && settledPrimary(tour.state()));
}

/**
 * Sends the tour's request. Another service than the store will probably refuse it, but only after the replicas have ordered it.
 * @param {Context} tour @param {string} value
 */
function send(tour, value) {
  return tour.control(hasStore(tour.state()) ? { action: "put", key: "tour", value } : { action: "call", operation: `tour ${value}` });
}

/**
 * Writes the tour's key and returns the round that answered.
 * @param {Context} tour @param {string} value
 */
async function put(tour, value) {
  const { sequence } = await send(tour, value);
  return tour.recorded("the request's messages", (round) => round.sequence === sequence && messagesOf(round, "reply").length > 0);
}

/**
 * Writes until a round skips the commit phase. On a busy machine none may, and a unanimous round is the next best.
 * @param {Context} tour @returns {Promise<Round>}
 */
async function putUntilFast(tour) {
  // Hold the diagram still: its animation competes with the replicas for the processor, and makes their votes late.
  tour.play(tour.first, tour.first.phases.length);
  const rounds = [];
  while (rounds.length < MAX_FAST_PATH_WRITES) {
    const { key } = await put(tour, "fast path");
    // The wait lets late messages arrive, and keeps the rate so low that every request is traced.
    const before = tour.state();
    await tour.until("the cluster's state", () => tour.state() !== before);
    const round = await tour.recorded("the request's messages", (round) => round.key === key);
    if (skipsCommit(round) && messagesOf(round, "reply").length === round.size.n) return round;
    rounds.push(round);
  }
  return rounds.findLast(isUnanimous) ?? rounds.at(-1);
}

/** @type {TourStep[]} */
export const STEPS = [
  {
    title: "Normal case: pre-prepare",
    button: "Start",
    working: "Healing the cluster, then killing one backup and sending a request…",
    async run(tour) {
      const primary = await heal(tour);
      // Without one replica's vote, the fast path cannot skip the third phase.
      const absent = tour.state().replicas.at(primary.id - 1);
      await tour.control({ action: "kill", replica: absent.id });
      tour.first = await put(tour, "normal case");
      tour.play(tour.first, 0, 2);
      return `First, the three phases of the PBFT paper, which work even though the tour has killed replica ${absent.id}. ` +
        `A client just sent a signed request to these real processes. The primary, replica ${primaryOf(tour.first)}, ` +
        `gave it sequence number ${tour.first.sequence} and proposed that order to the backups in a pre-prepare.`;
    },
  },
  {
    title: "Normal case: prepare",
    button: "Next: prepare",
    working: "",
    async run(tour) {
      tour.play(tour.first, 2, 3);
      const { n, quorum } = tour.first.size;
      return "The primary might tell each backup something different, so the backups tell everyone which proposal they got. " +
        `A replica is prepared once ${quorum} of the ${n}, a quorum, have signed the same one.`;
    },
  },
  {
    title: "Normal case: commit and reply",
    button: "Next: commit",
    working: "",
    async run(tour) {
      tour.play(tour.first, 3);
      const { f, quorum } = tour.first.size;
      return `Each prepared replica sends a commit, and executes once it holds ${quorum}: then so many know the order that ` +
        `no later primary can change it. The cluster tolerates f = ${plural(f, "faulty replica")}, so the client waits for ` +
        `f + 1 = ${f + 1} matching replies: one of them must be honest.`;
    },
  },
  {
    title: "Fast path: skipping the commit",
    button: "Next: the fast path",
    working: "Restarting the backup, then writing until the replicas skip the third phase…",
    async run(tour) {
      await heal(tour);
      const { n, hasFastPath } = tour.first.size;
      const round = await (hasFastPath ? putUntilFast(tour) : put(tour, "fast path"));
      tour.play(round);
      const lesson = "This shortcut is our addition, after Zyzzyva and SBFT, and is not in the PBFT paper. Commits ensure that a " +
        `later primary learns the order. But if all ${n} replicas, the primary too, send the same prepare, every honest one will ` +
        "report that vote, and they are the majority of any quorum that a later primary asks.";
      if (!hasFastPath) return `${lesson} This cluster runs protocol version 1, so it always sends commits.`;
      if (!skipsCommit(round)) return `${lesson} Here some prepares came too late, so replicas sent commits rather than wait.`;
      return `${lesson} So this request needed no commits. If one vote is missing or late, the third phase runs.`;
    },
  },
  {
    title: "Dead primary",
    button: "Kill the primary",
    working: "Killing the primary and waiting for the backups to notice…",
    async run(tour) {
      const dead = await heal(tour);
      await tour.control({ action: "kill", replica: dead.id });
      const next = await tour.until("a new primary", () =>
        tour.state().replicas.find((replica) => replica.role === "primary" && replica.active && replica.view > dead.view));
      await put(tour, "dead primary");
      const round = await tour.recorded("the view change", ({ type, view }) => type === "view-change" && view === next.view);
      tour.play(round);
      const { n, quorum } = round.size;
      return `Replica ${dead.id} is dead, so the backups timed out and moved to view ${next.view}, where replica ${next.id} is ` +
        `primary and has already served a request. The cluster carries on because a quorum needs only ${quorum} of the ${n}.`;
    },
  },
  {
    title: "Lying primary",
    button: "Make the primary lie",
    working: "Restarting the dead replica, then making the primary send conflicting proposals…",
    async run(tour) {
      const liar = await heal(tour);
      await tour.control({ action: "lie", replica: liar.id, strategy: "equivocate" });
      const began = tour.state().time;
      await put(tour, "lying primary");
      const round = await tour.recorded("the conflict", (round) => round.time > began && proposedDigests(round).length > 1);
      await tour.until("the evidence", () => tour.state().replicas[liar.id].accused);
      tour.play(round);
      tour.revealEvidence();
      const { n, quorum } = round.size;
      return `Replica ${liar.id} signed two proposals, A and B, for one sequence number; the prepares exposed it, and the ` +
        `evidence is below. They cannot both win: any two quorums of ${quorum} share at least ${2 * quorum - n} replicas, ` +
        "and an honest one among them votes only once.";
    },
  },
  {
    title: "Too many faults",
    button: "Exceed f",
    working: "Killing backups until no quorum is left, then sending a request…",
    async run(tour) {
      const primary = await heal(tour);
      const { replicas, quorum } = tour.state();
      const victims = replicas.filter((replica) => replica.id !== primary.id).slice(quorum - 2);
      for (const { id } of victims) await tour.control({ action: "kill", replica: id });
      const sent = tour.state().time;
      const answered = send(tour, "too many faults").then(() => true, () => false);
      tour.play(await tour.recorded("the proposal", (round) => round.time > sent && proposedDigests(round).length > 0));
      if (await answered) throw new Error("The request succeeded, so a replica must have been restarted meanwhile.");
      return `With ${plural(victims.length, "replica")} dead, the prepares stop at ${quorum - 1} of ${quorum} and the ` +
        "request times out rather than risk a wrong answer. Hence 3f + 1: a quorum must form while f replicas are silent, and " +
        "any two quorums must still share f + 1, one more than can lie.";
    },
  },
  {
    title: "Recovery",
    button: "Recover",
    working: "Restarting the dead replicas…",
    async run(tour) {
      await heal(tour);
      const round = await put(tour, "recovered");
      tour.play(round);
      return "The replicas restarted from their journals and caught up, and a new request was committed. " +
        "Now try the controls yourself: cut links, start a load or pick another lie.";
    },
  },
];
