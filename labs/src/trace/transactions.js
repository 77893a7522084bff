// The view of a run's transactions: one lane per client, filtered to one transaction, one key, or both.
"use strict";

/** Returns the words of a violation's description. A timestamp such as `412.0` is one word. */
function wordsIn(seen) {
  return seen.match(/\w+(\.\d+)?/g) || [];
}

/** Returns whether the run has clients but no Raft peers, as in part 5. */
function hasOnlyClients(raw) {
  return raw.events.some((event) => event.kind.Transaction) && !raw.events.some((event) => event.kind === "Start" || event.kind.Send);
}

/** Returns the start timestamps of all transactions, in the order of their first events, and all keys. */
function transactionChoices(raw) {
  const steps = raw.events.map((event) => event.kind.Transaction).filter((step) => step);
  return {
    transactions: [...new Set(steps.map((step) => step.transaction).filter((txn) => txn !== ""))],
    keys: [...new Set(steps.flatMap((step) => step.keys.map((records) => records.key)))].sort(),
  };
}

/**
 * Returns the transaction and the key to show, where an empty string means all. Returns null if the page
 * shows a region instead. Unless the URL's `query` decides, a violation that names a key opens the view at
 * that key, and one that names only a transaction opens it at that transaction.
 */
function transactionFilter(raw, query) {
  if (query.has("txn") || query.has("key")) return { txn: query.get("txn") || "", key: query.get("key") || "" };
  if (query.has("region") && query.get("region") !== "transactions") return null;
  const { transactions, keys } = transactionChoices(raw);
  const words = raw.findings.length > 0 && raw.findings[0].layer === "history" ? wordsIn(raw.findings[0].seen) : [];
  const key = words.find((word) => keys.includes(word)) || "";
  const txn = key === "" ? words.find((word) => transactions.includes(word)) || "" : "";
  const isDefault = (raw.findings.length === 0 && transactions.length > 0) || hasOnlyClients(raw);
  return query.has("region") || isDefault || key !== "" || txn !== "" ? { txn, key } : null;
}

/**
 * Converts a trace into one whose nodes are the clients. A client has the role `T` while it runs a
 * transaction, and its term is then the transaction's start timestamp. Crashes of stores, printed lines and
 * violations are kept as events outside the lanes.
 *
 * A request matches a transaction if that transaction sent it, if the request names it, or if the request
 * changed its records. The end of a transaction is kept if any of its requests is.
 */
function ofTransactions(raw, { txn, key }) {
  const idle = { role: "-", term: 0, vote: 0, commit: 0, durable: null, last: 0, log: [] };
  const active = new Set();
  const shown = hasOnlyClients(raw) ? ["Fault", "Output"] : ["Crash", "Output"];
  const keep = ({ at_us, node, region, kind, text, number }) => {
    const step = kind.Transaction;
    if (shown.includes(kind)) return [{ ...idle, number, at_us, node: 0, kind, text: node === 0 ? text : `n${node} ${text}` }];
    if (!step) return kind.Violation === undefined ? [] : [{ ...idle, number, at_us, node: 0, kind, text }];
    const event = { ...idle, at_us, node: step.client, store: node, region, kind, text, number };
    if (node === 0 && step.affected.length === 0 && !raw.question) return active.has(step.transaction) ? [event] : [];
    if (txn !== "" && step.transaction !== txn && !step.affected.includes(txn)) return [];
    if (key !== "" && !step.keys.some((records) => records.key === key)) return [];
    active.add(step.transaction);
    return [step.client === 0 ? event : { ...event, role: "T", term: step.transaction || "GC" }];
  };
  const clients = raw.events.map((event) => (event.kind.Transaction ? event.kind.Transaction.client : 0));
  const nodes = [...new Set(clients)].filter((client) => client > 0).sort((a, b) => a - b);
  return { ...raw, nodes, regions: [], before: [], events: raw.events.flatMap(keep) };
}

/** Returns the lines that show a request's changes to the records of `key`, or of all keys if it is empty. */
function recordLines(step, key) {
  const changed = step.keys.filter((records) => records.before !== records.after && (key === "" || records.key === key));
  return changed.flatMap((records) => [`    ${records.key} before: ${records.before}`, `    ${records.key} after: ${records.after}`]);
}

/**
 * Returns the number of the request at which the violation `seen` happened, or undefined if none is shown.
 * Transactions are checked at the end of a run, so the violation's own event says nothing about that time.
 * The request is the one with the log entry that `seen` names, or else the last of the first transaction that
 * it names.
 */
function violatingRequest(trace, seen) {
  const requests = trace.events.filter((event) => event.kind === "Transaction" && event.store !== 0);
  const entry = requests.find((event) => seen.startsWith(`entry ${event.data.entry} of region ${event.region},`));
  const named = wordsIn(seen).map((word) => requests.findLast((event) => event.data.transaction === word));
  const request = entry || named.find((event) => event);
  return request && request.i;
}
