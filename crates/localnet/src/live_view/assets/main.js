// The entry point: connects to the server and hands each line of its stream to the panels.

import { subscribe, token } from "./api.js";
import { Charts } from "./charts.js";
import { Controls } from "./controls.js";
import { byId, setAttributes, setText, setVisible } from "./dom.js";
import { showEvidence } from "./evidence.js";
import { logEvent, showOverview } from "./overview.js";
import { showReplicas } from "./replicas.js";
import { Stage } from "./stage.js";
import { initTheme } from "./theme.js";
import { initTour } from "./tour.js";

/** @type {import("./types.js").State} */
let state;
const stage = new Stage();
const charts = new Charts();
const controls = new Controls(() => stage.player.follow());

/** @param {boolean} connected */
function showConnection(connected) {
  setAttributes(byId("connection"), { class: connected ? "pill good" : "pill bad" });
  setText(byId("connection"), connected ? "● Connected" : "✕ Disconnected");
  setVisible(byId("offline"), !connected);
}

/**
 * Replaces the page with the reason why it has no access.
 * @param {string} title @param {string} cause
 */
function showGate(title, cause) {
  showConnection(false);
  setVisible(byId("offline"), false);
  document.body.dataset.mode = "none";
  setText(byId("gate-title"), title);
  setText(byId("gate-text"), `${cause} Open the whole URL that pbft printed, including the part after “#token=”.`);
  setVisible(byId("gate"), true);
}

/** @param {any} line */
function receive(line) {
  switch (line.type) {
    case "state":
      state = line;
      setAttributes(document.body, { "data-mode": state.mode });
      showConnection(true);
      showOverview(state);
      showReplicas(state);
      showEvidence(state.evidence);
      if (state.mode !== "devnet") break;
      controls.show(state);
      stage.setState(state);
      break;
    case "messages":
      stage.addMessages(line);
      break;
    case "event":
      logEvent(line);
      stage.addEvent(line);
      break;
    case "sample":
      charts.add(line);
      break;
  }
}

initTheme();
initTour(stage, () => state);
addEventListener("hashchange", () => location.reload());
if (token) {
  await subscribe(receive, () => showConnection(false));
  showGate("The token is not valid", "Each run of pbft has a new token.");
} else {
  showGate("This page needs a token", "The token keeps other users and web sites away from the cluster.");
}
