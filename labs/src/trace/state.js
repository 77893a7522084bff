// The panel beside the diagram: the selected event, and the state of all nodes after it.
"use strict";

function showSide(event, before) {
  const where = event.store ? `${laneName(event.node)} at n${event.store}` : laneName(event.node);
  const parts = [
    el("h2", {}, isQuestion ? `Step ${event.number}` : event.number === null ? "Printed line" : `Event ${event.number}`, el("small", {}, ` · ${clock(event.at_us)} · ${where}`)),
    el("p", { class: "full", id: "now" }, filter || isQuestion ? event.text : wordsOf(event)),
  ];
  const link = isQuestion ? null : messageLine(event);
  if (link) parts.push(link);
  if (event.kind === "Transaction") parts.push(...event.data.keys.flatMap(recordList));
  if (showsPeers) parts.push(el("h3", {}, "All nodes after this event"), stateTable(event, before));
  if (showsPeers && !isQuestion) parts.push(flightList(event));
  byId("state").replaceChildren(...parts);
  // The panel shows as much of its top as the state of the event's own node allows.
  const [panel, own] = [document.querySelector("aside"), [...document.querySelectorAll("tr.own")].at(-1)];
  panel.scrollTop = 0;
  if (own) panel.scrollTop = own.getBoundingClientRect().bottom + 8 - panel.getBoundingClientRect().bottom;
}

/** Renders the records of one key before and after a request. */
function recordList({ key, before, after }) {
  const rows = before === after ? [["unchanged", before]] : [["before", before], ["after", after]];
  return [el("h3", {}, key), el("dl", { class: "records" }, ...rows.flatMap(([name, text]) => [el("dt", {}, name), el("dd", {}, text)]))];
}

/** Renders a peer's range, epoch and members, and Raft's voters. Lines that differ from `old` are highlighted. */
function metadataCell(metadata, old) {
  const line = (label, field) => el("div", { class: old && old[field] !== metadata[field] ? "changed" : null }, `${label}${metadata[field]}`);
  return el("td", { colspan: "7" }, line(`peer ${metadata.peer}: `, "region"), line("members ", "members"), line("Raft: ", "raft"));
}

function messageLine(event) {
  if (!event.message) return null;
  const { send, receives, losses, name, from, to } = event.message;
  const jump = (i, words) => el("button", { class: "link", onclick: () => goTo(i) }, words);
  const line = el("p", { class: "faint" }, `${shortName(name)} ${from}→${to}: `);
  if (send !== null) line.append(jump(send, `sent ${clock(trace.events[send].at_us)}`));
  for (const i of receives) line.append(", ", jump(i, `arrived ${clock(trace.events[i].at_us)}`));
  if (losses.length > 0) line.append(", lost");
  if (receives.length + losses.length === 0) line.append(", not arrived by the end");
  return line;
}

/** The columns of the state table, which shows the state that each node reports. */
const COLUMNS = {
  role: (state) => roleWords(state),
  term: (state) => state.term,
  vote: (state) => (state.vote === 0 ? "–" : `n${state.vote}`),
  last: (state) => state.last,
  disk: (state) => state.durable ?? "",
  commit: (state) => state.commit,
};

/**
 * Renders the state of all nodes after `event`. Values that changed since the previously shown event, number
 * `before`, are highlighted with their old values.
 */
function stateTable(event, before) {
  const head = el("tr", {}, ...["", ...Object.keys(COLUMNS)].map((name) => el("th", { scope: "col" }, name)));
  const body = el("tbody", {});
  for (const node of trace.nodes) {
    const state = stateAt(trace, node, event.i);
    const old = before < 0 ? state : stateAt(trace, node, before);
    const tell = (name, from) => {
      const silent = from === null || (from.role === "-" && name !== "role" && name !== "disk");
      return silent ? (name === "role" ? "down" : "") : String(COLUMNS[name](from));
    };
    const cells = Object.keys(COLUMNS).map((name) => {
      const [now, was] = [tell(name, state), tell(name, old)];
      const cell = el("td", {}, name === "role" ? badge(state) : now);
      if (now !== was && (name !== "disk" || (now !== "" && was !== ""))) {
        cell.className = "changed";
        if (was !== "") cell.prepend(el("s", { "aria-label": `was ${was}` }, was), " ");
      }
      return cell;
    });
    const own = node === event.node ? "own" : "";
    body.append(el("tr", { class: own }, el("th", { scope: "row" }, `n${node}`), ...cells));
    if (state && state.metadata) body.append(el("tr", { class: `logrow metadata ${own}` }, metadataCell(state.metadata, old && old.metadata)));
    if (state && state.log.length > 0) body.append(el("tr", { class: `logrow ${own}` }, el("td", { colspan: "7" }, logCells(state))));
  }
  return el("table", {}, el("thead", {}, head), body);
}

function flightList(event) {
  const open = inFlight(trace, event.i).filter((message) => options.idle || !/Heartbeat/.test(message.name));
  const box = el("div", {}, el("h3", {}, "In flight"));
  if (open.length === 0) box.append(el("p", { class: "faint" }, "no message"));
  const list = el("ul", { class: "flight" });
  for (const message of open.slice(-6)) list.append(el("li", {}, `${shortName(message.name)} ${message.from}→${message.to}`));
  if (open.length > 6) list.prepend(el("li", { class: "faint" }, `${open.length - 6} older messages`));
  if (open.length > 0) box.append(list);
  return box;
}
