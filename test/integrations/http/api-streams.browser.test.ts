/** Follows a stream in Chromium through failures, with its own `EventSource` and with the manual's script. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { taskApi } from "../../../src/integrations/http/index.ts";
import { fromNpm } from "../../support/install.ts";
import { missing, NGINX } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "../dashboard/browser.ts";
import { listen } from "../dashboard/mounted.ts";
import { idle, refused, serve, TOKEN, working } from "./api-fixture.ts";
import { behindNginx, documented, NORMALIZING } from "./api-proxy.ts";

const library = fromNpm("eventsource", ["eventsource@5.1.9", "eventsource-parser@4.1.4"]);
const skip = missing(CHROMIUM) || missing(NGINX) || missing(library);
const browser = skip ? null : await launchBrowser();
after(() => browser?.close());

async function handler(_, task) {
  await task.append("log", "one");
  await task.append("log", await task.receive("next"));
}
const type = working(handler, {}, "build");

/** Serves a page with `script`. `site.api` serves the tasks, and can be replaced. */
async function serveSite(t, script, options) {
  const imports = Object.fromEntries(
    ["eventsource", "eventsource-parser"].map((name) => [name, `./${name}/dist/index.js`]),
  );
  const html = `<script type="importmap">${JSON.stringify({ imports })}</script>
    <script>var shown = [], show = (text) => shown.push(text), getToken = () => location.hash.slice(1);</script>${script}`;
  const site = { restart: () => (site.api = taskApi({ types: [type], ...options })) };
  site.restart();
  site.origin = await listen(t, (request, response) => {
    if (request.url.startsWith("/tasks/")) return site.api(request, response);
    if (!request.url.endsWith(".js")) return response.setHeader("content-type", "text/html").end(html);
    const code = readFileSync(join(library.directory, "node_modules", request.url));
    return response.setHeader("content-type", "text/javascript").end(code);
  });
  return site;
}

async function assertShown(page, expected) {
  await page.waitForFunction(`shown.length >= ${expected.length}`, null, { polling: 50 });
  assert.deepEqual(await page.evaluate("shown"), expected);
}

test("the manual's script sends a token, and resumes after a 503 and nginx's 502", { skip }, async (t) => {
  const handle = await type.submit(null, { id: "42" });
  const site = await serveSite(t, documented("html")[0], { authorize: TOKEN });
  const origin = await behindNginx(t, site.origin, NORMALIZING);
  await assertShown((await openPage(browser, `${origin}/api/#wrong`)).page, ["refused with 401"]);
  const { page, problems } = await openPage(browser, `${origin}/api/#${TOKEN}`);
  const responded = (status) => page.waitForResponse((response) => response.status() === status);
  await assertShown(page, ["one"]);
  await Promise.all([responded(503), site.api.close()]);
  site.api = (request) => request.destroy();
  await Promise.all([responded(502), handle.send("next", "two")]);
  site.restart();
  await assertShown(page, ["one", "two", "done"]);
  assert.deepEqual(problems, []);
});

test("the browser's EventSource passes access_token, and outlasts a shutdown only with retryMs", {
  skip,
}, async (t) => {
  const handle = await type.submit(null, { id: "native" });
  const script = `<script>
    const source = new EventSource("/tasks/build/native/streams/log" + location.search);
    source.onmessage = ({ data }) => show(JSON.parse(data).value);
    source.addEventListener("end", () => show("done"));
    source.onerror = () => source.readyState === EventSource.CLOSED && show("closed");
  </script>`;
  const site = await serveSite(t, script, { authorize: ({ query }) => query.get("access_token") === TOKEN });
  const open = async (query) => (await openPage(browser, `${site.origin}/?access_token=${query}`)).page;
  await assertShown(await open("wrong&retryMs=200"), ["closed"]);
  const [plain, retrying] = [await open(TOKEN), await open(`${TOKEN}&retryMs=200`)];
  for (const page of [plain, retrying]) await assertShown(page, ["one"]);
  await Promise.all([retrying.waitForResponse(/streams/), site.api.close(), handle.send("next", "two")]);
  await assertShown(plain, ["one", "closed"]);
  site.restart();
  await assertShown(retrying, ["one", "two", "done", "closed"]);
});

test("retryMs hides only the failures of a stream that may pass", async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  const served = idle();
  const { api, put, get, open } = await serve(t, served, { maxWaits: 1 });
  const path = "a/streams/s?retryMs=500";
  refused(await get(path), 404, /TASK_UNKNOWN/);
  refused(await get(`${path}&access_token=${TOKEN}`, { authorization: "" }), 401, /token/);
  await put("a");
  const first = await open(path);
  assert.equal(await (await open(path)).text(), ": TOO_MANY_REQUESTS\nretry: 500\n\n");
  const status = () => Promise.reject(new QuorateError("NO_LEADER", GrpcStatus.unavailable, "no leader"));
  t.mock.method(served, "handle", (id) => ({ lenient: () => ({ id, status }) }));
  assert.equal(await (await open(path)).text(), ": UNAVAILABLE\nretry: 500\n\n");
  await api.close();
  assert.match(await first.text(), /^retry: 500\n\n/);
  refused(await get("a?retryMs=500"), 503, /shutting down/);
});
