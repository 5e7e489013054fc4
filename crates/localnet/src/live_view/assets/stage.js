// Connects the recording and the player to the diagram, its buttons and the panels beside it.

import { showCertificates } from "./certificates.js";
import { startOf, summaryOf, titleOf } from "./describe.js";
import { Diagram } from "./diagram.js";
import { byId, onClick, setAttributes, setEnabled, setText, setVisible } from "./dom.js";
import { integer } from "./format.js";
import { showMessage } from "./inspector.js";
import { Player } from "./player.js";
import { Recording } from "./recording.js";
import { RoundList } from "./round-list.js";
import { messagesOf, primaryOf, REQUEST_PHASES } from "./rounds.js";

/** @import { ClusterEvent, Message, Round, Size, State } from "./types.js" */

const DROPPED_NOTICE_MS = 10000;
const INVITATION = "Press Put, or take the tour, to see a request's messages.";

/**
 * The replica whose quorums are shown by default: a backup that voted, or a new primary.
 * @param {Round} round
 */
function defaultHolder(round) {
  const voters = messagesOf(round, "prepare").map((message) => Number(message.from)).filter((id) => id !== primaryOf(round));
  return voters.length > 0 ? Math.min(...voters) : (primaryOf(round) ?? 0);
}

export class Stage {
  recording = new Recording();
  player = new Player(() => this.#draw());
  #diagram = new Diagram(byId("diagram"), (step) => this.player.select(step), () => this.#draw());
  #list = new RoundList((round) => this.player.open(round));
  /** An empty round that shows the lanes before the first request. @type {Round | null} */
  #blank = null;
  #epoch = -1;
  #droppedTimer = 0;
  /** The replica chosen in the menu. @type {number | null} */
  #holder = null;
  /** The inputs of the last `#drawPanels`. @type {unknown[]} */
  #drawn = [];

  constructor() {
    const { player } = this;
    onClick("replay", () => player.replay());
    onClick("back", () => player.step(-1));
    onClick("forward", () => player.step(1));
    onClick("play", () => player.togglePause());
    onClick("follow", () => (player.following && player.playing ? player.stopFollowing() : player.follow()));
    byId("holder").addEventListener("change", () => {
      this.#holder = Number(byId("holder").value);
      this.#draw();
    });
    byId("diagram").addEventListener("keydown", (/** @type {KeyboardEvent} */ event) => {
      const move = (/** @type {1 | -1} */ direction) => (event.shiftKey ? player.stepPhase(direction) : player.step(direction));
      const action = {
        ArrowRight: () => move(1),
        ArrowLeft: () => move(-1),
        Home: () => player.seek(0),
        End: () => player.seek(Infinity),
        " ": () => player.togglePause(),
      }[event.key];
      if (!action || event.altKey || event.ctrlKey || event.metaKey) return;
      event.preventDefault();
      action();
    });
  }

  /** @param {State} state */
  setState({ replicas, f, quorum, epoch, protocol_version }) {
    if (this.#epoch === epoch) return;
    this.#epoch = epoch;
    const size = { n: replicas.length, f, quorum, hasFastPath: protocol_version !== 1 };
    this.#blank = { key: "", type: "request", view: null, sequence: null, size, time: 0, phases: REQUEST_PHASES, steps: [] };
    this.recording.enterEpoch(epoch, size);
    this.player.update(this.recording.rounds);
  }

  /** @param {{messages: Message[], sampled: number | null, dropped: number}} line */
  addMessages({ messages, sampled, dropped }) {
    if (!this.#blank) return;
    setVisible(byId("sampled"), sampled);
    if (sampled) setText(byId("stride"), integer(sampled));
    if (dropped > 0) {
      setVisible(byId("dropped"), true);
      clearTimeout(this.#droppedTimer);
      this.#droppedTimer = setTimeout(() => setVisible(byId("dropped"), false), DROPPED_NOTICE_MS);
    }
    this.recording.add(messages);
    this.player.update(this.recording.rounds);
  }

  /** @param {ClusterEvent} event */
  addEvent(event) {
    this.recording.addEvent(event);
    this.#drawn = [];
    this.#draw();
  }

  #draw() {
    const { round, position, selectedStep, playing, following } = this.player;
    if (!this.#blank) return;
    this.#diagram.draw(round ?? this.#blank, position, selectedStep);
    // The panels change far less often than the diagram.
    const arrived = round?.steps.findLastIndex((step) => step.end <= position);
    const inputs = [this.recording.rounds, round, arrived, selectedStep, playing, following, this.#holder];
    if (inputs.some((input, index) => input !== this.#drawn[index])) this.#drawPanels(inputs);
  }

  /** @param {unknown[]} inputs */
  #drawPanels(inputs) {
    const { round, position, selectedStep, playing, following } = this.player;
    const [rounds, previous, , previousStep] = this.#drawn;
    this.#drawn = inputs;
    if (rounds !== this.recording.rounds || previous !== round) {
      this.#list.show(this.recording.rounds, round?.key);
      setText(byId("round-title"), round ? titleOf(round) : "Messages");
      setText(byId("round-text"), round ? summaryOf(round, this.recording.reasonFor(round)) : INVITATION);
    }
    setText(byId("play"), playing ? "Pause" : "Play");
    setAttributes(byId("follow"), { "aria-pressed": following && playing });
    for (const id of ["replay", "back", "forward"]) setEnabled(byId(id), round !== null);
    showMessage(selectedStep?.message, round ? startOf(round) : 0);

    // Selecting a message shows the quorums of its receiver.
    if (selectedStep !== previousStep) this.#holder = typeof selectedStep?.message.to === "number" ? selectedStep.message.to : null;
    const shown = round ?? this.#blank;
    showCertificates(shown, position, this.#holder !== null && this.#holder < shown.size.n ? this.#holder : defaultHolder(shown));
  }
}
