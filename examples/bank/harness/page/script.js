// The bank's page. It inserts all data as text, never as HTML.
const RESULTS = { booked: "booked", declined: "declined", pending: "needs approval", unknown: "not confirmed" };

const byId = (id) => document.getElementById(id);
const money = (amount) => Number(amount).toLocaleString("en-US");
const form = document.querySelector("form");
const accountRows = new Map();
const processRows = new Map();

function element(tag, className, ...children) {
  const node = Object.assign(document.createElement(tag), { className });
  node.append(...children);
  return node;
}

function show(id, className, textContent) {
  Object.assign(byId(id), { className, textContent, hidden: textContent === "" });
}

async function request(path, body) {
  const post = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  const response = await fetch(path, { ...(body && post), signal: AbortSignal.timeout(body ? 60_000 : 15_000) });
  return { code: response.status, data: await response.json() };
}

const post = (path, body) =>
  request(path, body).catch(() => ({ code: 503, data: { error: "The bank does not respond." } }));

function addAccounts(accounts) {
  for (const [service, names] of Object.entries(accounts)) {
    const column = element("div", "", element("h3", "", service));
    column.id = `accounts-${service}`;
    for (const name of names) {
      const row = { change: element("span", "change"), amount: element("b", "", "…") };
      accountRows.set(name, row);
      column.append(element("div", "row", element("span", "name", name), row.change, row.amount));
    }
    byId("accounts").append(column);
  }
  const group = ([label, names]) =>
    Object.assign(element("optgroup", "", ...names.map((name) => new Option(name))), { label });
  const { from, to } = form.elements;
  from.append(...Object.entries(accounts).map(group));
  from.onchange = () => {
    const others = Object.entries(accounts).filter(([, names]) => !names.includes(from.value));
    if (!others[0][1].includes(to.value)) to.replaceChildren(...others.map(group));
  };
  from.onchange();
}

function showBalances({ total, expected, inTransit, balances, error }) {
  for (const [service, accounts] of Object.entries(balances)) {
    const column = byId(`accounts-${service}`);
    column.className = accounts === null ? "stale" : "";
    column.firstChild.textContent = accounts === null ? `${service} (last known)` : service;
    for (const [name, balance] of Object.entries(accounts ?? {})) {
      const row = accountRows.get(name);
      const change = balance - (row.balance ?? balance);
      row.balance = balance;
      row.amount.textContent = money(balance);
      if (change === 0) continue;
      row.change.textContent = `${change > 0 ? "+" : "−"}${money(Math.abs(change))}`;
      row.change.className = `change ${change > 0 ? "good" : "bad"}`;
      row.change.animate({ opacity: [1, 1, 0] }, 6_000);
    }
  }
  show("total", total === null ? "warn" : "", total === null ? "Not available" : money(total));
  const moving = inTransit ? `, counting ${money(Math.abs(inTransit))} that is being committed` : "";
  if (total === null) show("verdict", "warn", `${error[0].toUpperCase()}${error.slice(1)}.`);
  else if (total === expected) show("verdict", "good", `Exactly what the bank opened with${moving}.`);
  else show("verdict", "bad", `Wrong: the bank opened with ${money(expected)}.`);
}

function transferRow({ id, from, to, amount, protocol, status, receipt }) {
  const result = element("span", `badge ${status}`, RESULTS[status]);
  const cells = [receipt ?? "–", `${from} → ${to}`, money(amount), protocol.toUpperCase(), result];
  return Object.assign(element("tr", "", ...cells.map((cell) => element("td", "", cell))), { title: id });
}

/** Updates the row in place, so that its buttons keep the focus. */
function showProcess({ kind, name, pid, state }, canFreeze) {
  if (!processRows.has(name)) {
    const row = { badge: element("span", ""), freeze: element("button", ""), kill: element("button", "") };
    row.node = element("div", "row", element("span", "name", name), row.badge, row.freeze, row.kill);
    row.freeze.hidden = !canFreeze;
    byId(kind).append(row.node);
    byId(kind).hidden = false;
    processRows.set(name, row);
  }
  const { node, badge, freeze, kill } = processRows.get(name);
  node.title = pid === undefined ? "" : `process ${pid}`;
  Object.assign(badge, { className: `badge ${state}`, textContent: state });
  for (const [button, label] of [
    [freeze, state === "frozen" ? "Thaw" : "Freeze"],
    [kill, "Kill"],
  ]) {
    if (button.textContent !== label) button.textContent = label;
    button.ariaLabel = `${label} ${name}`;
    button.disabled = state === "down";
    button.onclick = async () => {
      const { code, data } = await post("/page/processes", { name, action: label.toLowerCase() });
      show("refusal", "bad", data.error ?? "");
      if (code === 200) showActivity(data);
    };
  }
}

function showActivity({ dashboard, accounts, canFreeze, transfers, processes }) {
  if (accountRows.size === 0) {
    addAccounts(accounts);
    byId("dashboard").href = dashboard;
    // A loop of its own, because a frozen store delays it.
    void poll("/balances", showBalances, () => {
      show("total", "warn", "Not available");
      show("verdict", "warn", "The bank does not respond.");
    });
  }
  byId("offline").hidden = true;
  byId("transfers").replaceChildren(...transfers.map(transferRow));
  for (const one of processes) showProcess(one, canFreeze);
}

async function send(resource, transfer) {
  const next = byId("next");
  const offer = (textContent, nextResource) =>
    Object.assign(next, { textContent, hidden: false, onclick: () => send(nextResource, transfer) });
  const what = `${money(transfer.amount)} from ${transfer.from} to ${transfer.to}`;
  next.hidden = true;
  byId("send").disabled = true;
  show("result", "", `Sending ${what}…`);
  const { code, data } = await post(`/page/${resource}`, transfer);
  byId("send").disabled = false;
  if (code === 202) {
    show("result", "warn", `${what} waits for approval.`);
    offer("Approve", "approvals");
  } else if (code === 503) {
    show("result", "warn", `${what} is not confirmed. A retry cannot book it twice.`);
    offer("Retry", resource);
  } else if (code !== 200) show("result", "bad", data.error);
  else if (data.status === "booked") show("result", "good", `Booked ${what}, receipt ${data.receipt}.`);
  else show("result", "bad", `Declined: ${transfer.from} has less than ${money(transfer.amount)}.`);
}

async function poll(path, onData, onFailure) {
  for (;;) {
    if (!document.hidden) await request(path).then(({ data }) => onData(data), onFailure);
    await new Promise((resolve) => setTimeout(resolve, 700));
  }
}

form.onsubmit = (event) => {
  event.preventDefault();
  const { from, to, amount } = form.elements;
  const id = `page-${crypto.randomUUID()}`;
  void send("transfers", { id, from: from.value, to: to.value, amount: amount.valueAsNumber });
};
void poll("/page/activity", showActivity, () => {
  byId("offline").hidden = false;
});
