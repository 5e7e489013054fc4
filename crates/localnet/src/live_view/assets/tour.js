// Runs the guided tour and shows its progress.

import { control } from "./api.js";
import { byId, onClick, setAttributes, setEnabled, setText, setVisible } from "./dom.js";
import { STEPS } from "./tour-steps.js";

/** @import { Stage } from "./stage.js" */
/** @import { Context } from "./tour-steps.js" */
/** @import { State } from "./types.js" */

const TIMEOUT_MS = 30000;
const POLL_MS = 50;
const SCROLL_MARGIN = 8;
const phone = matchMedia("(max-width: 760px)");

/**
 * Scrolls toward the bottom of `element`, but only so far that the diagram's title and buttons stay below the tour's banner.
 * @param {Element} element
 */
function reveal(element) {
  const needed = element.getBoundingClientRect().bottom + SCROLL_MARGIN - innerHeight;
  const possible = byId("sequence").getBoundingClientRect().top - SCROLL_MARGIN - byId("tour").offsetHeight;
  scrollBy(0, Math.min(Math.max(0, needed), possible));
}

/**
 * The steps' access to the page. Once `signal` aborts, every call throws.
 * @param {Stage} stage @param {() => State} state @param {AbortSignal} signal @returns {Context}
 */
function contextOf(stage, state, signal) {
  /** @type {Context["until"]} */
  async function until(what, probe) {
    const deadline = performance.now() + TIMEOUT_MS;
    for (;;) {
      signal.throwIfAborted();
      const result = probe();
      if (result) return result;
      if (performance.now() > deadline) throw new Error(`Timed out waiting for ${what}.`);
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }
  return {
    state,
    until,
    recorded: (what, matches) => until(what, () => stage.recording.rounds.findLast(matches)),
    async control(command) {
      signal.throwIfAborted();
      return control(command);
    },
    play(round, from, to) {
      signal.throwIfAborted();
      stage.player.open(stage.recording.rounds.find(({ key }) => key === round.key) ?? round, from, to);
      if (phone.matches) byId("sequence").scrollIntoView();
      else reveal(byId("diagram"));
    },
    revealEvidence() {
      const proof = document.querySelector(".proof");
      if (proof && !phone.matches) reveal(proof);
    },
  };
}

/** @param {Stage} stage @param {() => State} state */
export function initTour(stage, state) {
  let abort = new AbortController();
  /** @type {Context} */
  let context;
  let next = 0;

  /** @param {"working" | "done" | "failed"} status @param {string} text @param {string} button */
  function show(status, text, button) {
    setAttributes(byId("tour"), { "data-status": status });
    setText(byId("tour-text"), text);
    setText(byId("tour-next"), button);
    setEnabled(byId("tour-next"), status !== "working");
  }

  async function advance() {
    const { signal } = abort;
    const step = STEPS[next];
    if (!step) return close();
    setText(byId("tour-progress"), `${next + 1} of ${STEPS.length}`);
    setText(byId("tour-title"), step.title);
    show("working", step.working, "Working…");
    if (step.working) {
      stage.player.follow();
      scrollTo(0, 0);
    }
    try {
      const text = await step.run(context);
      signal.throwIfAborted();
      show("done", text, STEPS[++next]?.button ?? "Finish");
    } catch (error) {
      if (!signal.aborted) show("failed", `This step failed. ${error.message}`, "Try again");
    }
  }

  function close() {
    abort.abort();
    setVisible(byId("tour"), false);
    setVisible(byId("tour-start"), true);
    byId("tour-start").focus();
    stage.player.follow();
  }

  onClick("tour-start", () => {
    abort = new AbortController();
    context = contextOf(stage, state, abort.signal);
    next = 0;
    setVisible(byId("tour"), true);
    setVisible(byId("tour-start"), false);
    byId("tour-next").focus();
    advance();
  });
  // The style sheet keeps controls below the banner, whose height depends on its text.
  const publishHeight = () => document.documentElement.style.setProperty("--tour-height", `${byId("tour").offsetHeight}px`);
  new ResizeObserver(publishHeight).observe(byId("tour"));
  onClick("tour-next", advance);
  onClick("tour-close", close);
}
