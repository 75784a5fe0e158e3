// The auction's page. Lots arrive as server-sent events, and the rest is polled. Text is never added as markup.
const POLL_MS = 1_000;
const LATEST_BIDS = 5;

const $ = (selector, parent = document) => parent.querySelector(selector);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const pathOf = (key) => `/${$("#server").value}/lots/${key}`;

function element(tag, className, ...children) {
  const node = Object.assign(document.createElement(tag), { className });
  node.append(...children);
  return node;
}

const badge = (name) => element("span", `badge color-${name.split("-").at(-1)}`, name);
const row = (...cells) => element("div", "row", ...cells);

/** Replaces a list only if it has changed, which keeps the selected text. */
function show(list, nodes) {
  if (nodes.length !== list.children.length || nodes.some((node, at) => !node.isEqualNode(list.children[at])))
    list.replaceChildren(...nodes);
}

function statusOf({ status, closesAt, bids }) {
  const winner = bids.at(-1)?.bidder;
  const seconds = Math.max(0, Math.ceil((closesAt - Date.now()) / 1_000));
  return {
    open: `closes in ${seconds} s`,
    closed: `${winner} is paying`,
    paid: `sold to ${winner}`,
    unpaid: `${winner} could not pay`,
    unsold: "not sold",
  }[status];
}

class Card {
  node = $("template").content.firstElementChild.cloneNode(true);
  #key;
  #lot;
  #source;
  #reconnecting;
  #isLive = false;

  constructor(key) {
    this.#key = this.node.dataset.key = key;
    $("form", this.node).addEventListener("submit", (event) => {
      event.preventDefault();
      void this.#bid();
    });
    this.connect();
  }

  connect() {
    this.disconnect();
    this.#source = new EventSource(pathOf(this.#key));
    this.#source.addEventListener("message", ({ data }) => {
      this.#lot = JSON.parse(data);
      this.#isLive = true;
      this.render();
    });
    // After a status such as 503, the browser would not reconnect by itself.
    this.#source.addEventListener("error", () => {
      this.disconnect();
      this.#reconnecting = setTimeout(() => this.connect(), POLL_MS);
    });
  }

  disconnect() {
    this.#isLive = false;
    this.#source?.close();
    clearTimeout(this.#reconnecting);
  }

  render() {
    const { node } = this;
    $(".status", node).textContent = this.#isLive && this.#lot ? statusOf(this.#lot) : "connecting…";
    if (!this.#lot) return;
    const { title, seller, status, bids } = this.#lot;
    const price = bids.at(-1)?.amount ?? 0;
    node.dataset.status = status;
    $(".title", node).textContent = title;
    $(".seller", node).textContent = `from ${seller}`;
    $(".price", node).textContent = price;
    $("input", node).placeholder = Math.min(price + 10, 500);
    const line = ({ bidder, amount, via }) => element("li", "", element("div", "", bidder), `${amount}`, badge(via));
    show($("ol", node), bids.slice(-LATEST_BIDS).toReversed().map(line));
  }

  /** Sends the bid with one ID until a server answers it, so it counts once. */
  async #bid() {
    const [input, output, button] = ["input", "output", "button"].map((tag) => $(tag, this.node));
    const amount = input.value || input.placeholder;
    const query = new URLSearchParams({ id: crypto.randomUUID(), bidder: $("#user").value, amount });
    button.disabled = true;
    output.textContent = "Sending…";
    for (; ; await sleep(POLL_MS)) {
      const { status, body } = await request(`${pathOf(this.#key)}/bids?${query}`, "PUT");
      output.textContent =
        status === 503 ? "No response yet. Sending it again…" : `Your bid of ${amount}: ${body.error ?? body}`;
      if (status !== 503) break;
    }
    input.value = "";
    button.disabled = false;
  }
}

async function request(path, method) {
  try {
    const response = await fetch(path, { method, signal: AbortSignal.timeout(10_000) });
    return { status: response.status, body: await response.json() };
  } catch {
    return { status: 503 };
  }
}

const cards = new Map();

function showOverview({ current, sales, wallets, servers }) {
  if ($("#user").length === 0) {
    $("#user").append(...wallets.map(({ user }) => new Option(user)));
    $("#server").append(...servers.map(({ name }) => new Option(name)));
  }
  for (const [key, card] of cards) {
    if (current.includes(key)) continue;
    card.disconnect();
    card.node.remove();
    cards.delete(key);
  }
  for (const [at, key] of current.entries()) {
    if (cards.has(key)) continue;
    cards.set(key, new Card(key));
    $("#lots").insertBefore(cards.get(key).node, $("#lots").children[at] ?? null);
  }
  const small = (text) => element("small", "", text);
  const amount = (value) => element("span", "", value?.toLocaleString("en") ?? "–");
  const walletRow = ({ user, store, balance }) => row(user, element("span", "badge", store), amount(balance));
  const saleRow = (lot) => row(lot.title, small(statusOf(lot)), amount(lot.bids.at(-1)?.amount));
  const serverRow = ({ name, pid, state }) =>
    row(badge(name), small(`PID ${pid ?? "–"}`), element("span", state, state));
  show($("#wallets"), wallets.map(walletRow));
  show($("#sales"), sales.map(saleRow));
  show($("#processes"), servers.map(serverRow));
}

$("#server").addEventListener("change", () => {
  for (const card of cards.values()) card.connect();
});
setInterval(() => {
  for (const card of cards.values()) card.render();
}, 250);
for (; ; await sleep(POLL_MS)) {
  const { status, body } = await request("/page/overview", "GET");
  $("#offline").hidden = status === 200;
  if (status === 200) showOverview(body);
}
