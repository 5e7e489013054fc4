// The devnet's controls: requests, load, faults and membership.

import { control, hasStore } from "./api.js";
import { byId, html, onClick, renderList, setAttributes, setEnabled, setOptions, setText, setVisible } from "./dom.js";
import { capitalize } from "./format.js";

/** @import { State } from "./types.js" */

export class Controls {
  /** @type {State | null} */
  #state = null;
  /** Counts the commands, so that only the latest shows its result. */
  #latest = 0;
  #onCommand;

  /** @param {() => void} onCommand */
  constructor(onCommand) {
    this.#onCommand = onCommand;
    byId("request").addEventListener("submit", (/** @type {Event} */ event) => {
      event.preventDefault();
      if (hasStore(this.#state)) this.#run({ action: "put", key: byId("key").value, value: byId("value").value });
      else this.#run({ action: "call", operation: byId("operation").value });
    });
    onClick("get", () => {
      if (!hasStore(this.#state)) this.#run({ action: "read", operation: byId("operation").value });
      else if (byId("key").reportValidity()) this.#run({ action: "get", key: byId("key").value });
    });
    onClick("load", () => this.#run({ action: "load", on: !this.#state.load, operation: byId("operation").value }));
    for (const action of ["reset", "add"]) onClick(action, () => this.#run({ action }));
    for (const action of ["kill", "restart", "isolate", "replace"]) {
      onClick(action, () => this.#run({ action, replica: this.#target.id }));
    }
    onClick("pause", () => this.#run({ action: this.#target.process === "paused" ? "resume" : "pause", replica: this.#target.id }));
    onClick("lie", () => this.#run({ action: "lie", replica: this.#target.id, strategy: byId("strategy").value }));
    onClick("cut", () => this.#run({ action: this.#linkIsCut ? "heal" : "cut", a: this.#target.id, b: this.#peer }));
    for (const id of ["target", "strategy", "peer"]) byId(id).addEventListener("change", () => this.show(this.#state));
  }

  get #target() {
    return this.#state.replicas.find((replica) => replica.id === Number(byId("target").value));
  }

  get #peer() {
    return Number(byId("peer").value);
  }

  get #linkIsCut() {
    return this.#state.cut.some((link) => link.includes(this.#target.id) && link.includes(this.#peer));
  }

  /** @param {State} state */
  show(state) {
    const { replicas, strategies, busy } = state;
    const previous = this.#state;
    this.#state = state;
    setVisible(byId("store-fields"), hasStore(state));
    setVisible(byId("call-fields"), !hasStore(state));
    setText(byId("put"), hasStore(state) ? "Put" : "Call");
    setText(byId("get"), hasStore(state) ? "Get" : "Read");
    setOptions(byId("target"), replicas.map(({ id, role }) => [id, `Replica ${id}${role === "primary" ? " (primary)" : ""}`]));
    setOptions(byId("strategy"), strategies.map(({ name }) => [name, name]));
    if (!previous && strategies.some(({ name }) => name === "equivocate")) byId("strategy").value = "equivocate";
    const target = this.#target;
    if (!target) return;
    setOptions(byId("peer"), replicas.filter((replica) => replica !== target).map(({ id }) => [id, `Link ${target.id}–${id}`]));

    setText(byId("strategy-text"), capitalize(strategies.find(({ name }) => name === byId("strategy").value)?.description ?? ""));
    setText(byId("load"), state.load ? "Stop load" : "Start load");
    setText(byId("pause"), target.process === "paused" ? "Resume" : "Pause");
    setText(byId("cut"), this.#linkIsCut ? "Heal" : "Cut");
    for (const id of ["restart", "isolate", "lie", "cut", "replace", "add", "reset"]) setEnabled(byId(id), !busy);
    for (const id of ["kill", "pause"]) setEnabled(byId(id), !busy && target.process !== "killed");
    if (busy && this.#pending) this.#report("", `${capitalize(busy)}…`);
    renderList(byId("cuts"), state.cut, (link) => link.join(), ([a, b]) => this.#healButton(a, b));
  }

  get #pending() {
    return byId("result").getAttribute("aria-busy") === "true";
  }

  /** @param {number} a @param {number} b */
  #healButton(a, b) {
    const button = html("button", { class: "small" }, `Heal ${a}–${b}`);
    button.addEventListener("click", () => {
      // The button is about to disappear.
      byId("cut").focus();
      this.#run({ action: "heal", a, b });
    });
    return button;
  }

  /** @param {"" | "good" | "bad"} tone Empty while the command runs. @param {string} text */
  #report(tone, text) {
    setAttributes(byId("result"), { class: tone, "aria-busy": tone === "" });
    setText(byId("result"), text);
  }

  /** @param {Parameters<typeof control>[0]} command */
  async #run(command) {
    const ticket = ++this.#latest;
    this.#onCommand();
    this.#report("", "Waiting for the cluster…");
    try {
      const { text, value } = await control(command);
      if (ticket === this.#latest) this.#report("good", typeof value === "string" ? `✓ ${text} Value: ${value}` : `✓ ${text}`);
    } catch (error) {
      if (ticket === this.#latest) this.#report("bad", `✕ ${capitalize(error.message)}`);
    }
  }
}
