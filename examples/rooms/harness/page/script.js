// The chat's page. Users' text is only ever added as text nodes, never as markup.
const POLL_MS = 500;
const COLORS = 5;

const $ = (selector) => document.querySelector(selector);
const currentRoom = () => location.hash.slice(1) || "lobby";

function element(tag, className, ...children) {
  const node = Object.assign(document.createElement(tag), { className });
  node.append(...children);
  return node;
}

/** A process has the same color everywhere. */
function badge(name) {
  if (name === null) return element("span", "badge", "no owner");
  return element("span", `badge color-${Number(name.split("-").at(-1)) % COLORS}`, name);
}

/** Replaces a list only if it has changed, which keeps the focus and the selected text. Returns whether it did. */
function show(list, nodes) {
  const isSame =
    nodes.length === list.children.length && nodes.every((node, at) => node.isEqualNode(list.children[at]));
  if (!isSame) list.replaceChildren(...nodes);
  return !isSame;
}

function roomLink({ name, owner }) {
  const link = Object.assign(element("a", "row", element("b", "", `# ${name}`), badge(owner)), { href: `#${name}` });
  if (name === currentRoom()) link.ariaCurrent = "page";
  return link;
}

function processRow({ name, pid, state }) {
  return element("div", "row", badge(name), element("small", "", `PID ${pid ?? "–"}`), element("span", state, state));
}

function messageRow({ number, user, text, owner }) {
  const body = element("div", "", element("b", "", user), element("p", "", text));
  const avatar = element("span", "avatar", [...user][0]);
  return element("li", "", avatar, body, element("small", "", `${number}`), badge(owner));
}

async function request(path, init) {
  const response = await fetch(path, init);
  const body = await response.json();
  if (!response.ok) throw new Error(body.error);
  return body;
}

async function refresh() {
  const { rooms, processes } = await request("/page/owners", { signal: AbortSignal.timeout(10_000) });
  if (!rooms.some(({ name }) => name === currentRoom())) location.hash = "";
  const room = currentRoom();
  show($("#rooms"), rooms.map(roomLink));
  show($("#processes"), processes.map(processRow));

  const messages = await request(`/rooms/${encodeURIComponent(room)}`, { signal: AbortSignal.timeout(10_000) });
  if (room !== currentRoom()) return;
  const list = $("#messages");
  const follows = $("#room").textContent !== `# ${room}` || list.scrollHeight - list.scrollTop < list.clientHeight + 40;
  $("#room").textContent = `# ${room}`;
  if (show(list, messages.map(messageRow)) && follows) list.scrollTop = list.scrollHeight;
}

async function update() {
  $("#offline").hidden = await refresh().then(
    () => true,
    () => false,
  );
}

/** The message that was not confirmed. If it is sent again, it keeps its ID, so it is stored once. */
let unconfirmed = null;

$("form").addEventListener("submit", async (event) => {
  event.preventDefault();
  const { user, text } = $("form").elements;
  const [room, draft] = [currentRoom(), { user: user.value, text: text.value }];
  const content = JSON.stringify([room, draft]);
  if (unconfirmed?.content !== content) unconfirmed = { content, id: crypto.randomUUID() };
  $("button").disabled = text.readOnly = true;
  $("#result").textContent = "Sending…";
  try {
    await request(`/rooms/${encodeURIComponent(room)}`, {
      method: "POST",
      body: JSON.stringify({ ...draft, id: unconfirmed.id }),
    });
    unconfirmed = null;
    text.value = $("#result").textContent = "";
  } catch (error) {
    $("#result").textContent = `Not confirmed, so send it again. ${error.message}`;
  }
  $("button").disabled = text.readOnly = false;
  await update();
});

addEventListener("hashchange", () => void update());
for (;;) {
  await update();
  await new Promise((resolve) => setTimeout(resolve, POLL_MS));
}
