/**
 * Tests that unusual instances, values and template files neither break the generated configuration nor inject
 * directives into it.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import dns from "node:dns/promises";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { compileOutputs, parsePairs } from "../../../src/cli/template/arguments.ts";
import { identifier, quoteHaproxy, quoteNginx } from "../../../src/cli/template/escape.ts";
import { Renderer } from "../../../src/cli/template/renderer.ts";
import type { Services } from "../../../src/client/discovery/registry/services.ts";
import { putRequest } from "../../../src/client/kv/requests.ts";
import { stayAlive } from "../../../src/shared/node/hold-process.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/ports.ts";
import { HAPROXY, missing, NGINX } from "../../support/programs.ts";
import { realServices } from "../real-time.ts";

const folder = mkdtempSync(join(tmpdir(), "quorate escape-"));
mkdirSync(join(folder, "temp"));
after(() => rmSync(folder, { recursive: true }));

function saved(name: string, text: string, encoding: BufferEncoding = "utf8"): string {
  writeFileSync(join(folder, name), text, encoding);
  return join(folder, name);
}

/** Renders a template. The result's `text` is empty if the template or the check failed. */
async function render(
  source: string,
  services: Services,
  check: string | null = null,
): Promise<{ text: string; notes: string[]; listen: string }> {
  const destination = saved("output", "");
  const notes: string[] = [];
  const listen = `127.0.0.1:${await freePort()}`;
  using renderer = new Renderer(
    { store: services.store, services },
    {
      outputs: compileOutputs([{ source, destination }]),
      check,
      exec: null,
      debounceMs: 0,
      timeoutMs: 60_000,
      env: { ...process.env, RUN: folder, LISTEN: listen },
      onReplaced: () => undefined,
      note: (line) => notes.push(line),
    },
  );
  await stayAlive(renderer.once(new AbortController().signal));
  return { text: readFileSync(destination, "utf8"), notes, listen };
}

const proxies = [
  {
    program: NGINX,
    template: "nginx.conf.eta",
    check: 'nginx -q -t -p "$RUN" -c {}',
    flags: ["-p", folder, "-g", "daemon off;", "-c"],
    injection: "1s; return 403",
    value: "a b\t\"'\\n;{}#é\r\n\\",
    respondWith: (config: string, value: string) =>
      config.replace("proxy_pass http://web", () => `return 200 ${quoteNginx(value)}`),
  },
  {
    program: HAPROXY,
    template: "haproxy.cfg.eta",
    check: "haproxy -c -q -f {}",
    flags: ["-db", "-f"],
    injection: "1s\n  maxconn 1",
    value: "a b\t\"'\\n;{}#é$HOME\r\n\\",
    respondWith: (config: string, value: string) =>
      config.replace(
        "default_backend web",
        () => `http-request return content-type text/plain string ${quoteHaproxy(value)}`,
      ),
  },
];

for (const { program, template, check, flags, injection, value, respondWith } of proxies) {
  describe(template, { skip: missing(program), timeout: 300_000 }, () => {
    const source = join(import.meta.dirname, "../../../examples/template", template);
    const instance = { service: "web", address: "127.0.0.1", port: 81 };

    test("unusual IDs are escaped, and invalid instances are skipped and reported", async (t) => {
      t.mock.method(dns, "lookup", async (host: string) => {
        if (host !== "localhost") throw Object.assign(new Error(host), { code: "ENOTFOUND" });
      });
      const services = realServices();
      const ids = ["web/1", "web_1", "web 1", identifier("web/1"), "é", "\"'#$x;}\\", "x".repeat(500)];
      const good = ["::1", "[::1]", "::ffff:127.0.0.1", "localhost"];
      const bad = ["[::1]x", "::1%lo", "a;b", "a#", "127.0.0.256", "$x", "unix", "gone.invalid"];
      for (const id of [...ids, "a\nserver 127.0.0.1:9;"]) await services.register({ ...instance, id });
      for (const address of [...good, ...bad]) await services.register({ ...instance, address });
      const { text, notes } = await render(source, services, check);
      assert.equal(text.match(/^ *server [^{]/gm)?.length, ids.length + good.length, notes.join("\n"));
      assert.equal(notes.filter((line) => line.includes("is skipped")).length, bad.length + 1);
    });

    test("a key's value cannot add a directive", async () => {
      const services = realServices();
      await services.register(instance);
      await services.store.put(putRequest("web/timeout", injection));
      assert.ok((await render(source, services)).text.includes(` ${JSON.stringify(injection)}`));
    });

    test("the proxy reads a quoted value back unchanged", async (t) => {
      const services = realServices();
      await services.register(instance);
      const { text, listen } = await render(source, services);
      const proxy = spawn(program.name, [...flags, saved("echo.conf", respondWith(text, value))], { stdio: "ignore" });
      const exited = once(proxy, "exit");
      t.after(async () => {
        proxy.kill();
        await exited;
      });
      await eventually(
        "the proxy responds with the original value",
        async () => assert.equal(await (await fetch(`http://${listen}`)).text(), value),
        {
          withinMs: 60_000,
        },
      );
    });
  });
}

test("a DNS lookup that never returns does not prevent the other instances from being rendered", async (t) => {
  t.mock.method(dns, "lookup", () => new Promise(() => undefined));
  const services = realServices();
  for (const address of ["slow.invalid", "127.0.0.1"]) await services.register({ service: "web", address, port: 81 });
  const source = saved("slow.eta", '<%= services("web", { resolvable: true }).map((one) => one.address).join() %>');
  assert.equal((await render(source, services)).text, "127.0.0.1");
});

test("templates and includes may have a byte order mark", async () => {
  saved("part.eta", "\ufeffé", "utf8");
  const source = saved("main.eta", '\ufeffü<%= include("part.eta") %>\n\n', "utf8");
  assert.equal((await render(source, realServices())).text, "üé\n\n");
});

test("invalid UTF-8, a value that nginx cannot escape and an unknown service filter are reported as errors", async () => {
  const services = realServices();
  await services.store.put(putRequest("binary", "\xff"));
  await assert.rejects(render(saved("latin1.eta", "\né", "latin1"), services), /latin1.eta is not valid UTF-8/);
  for (const [expression, message] of [
    ['include("latin1.eta")', /latin1.eta is not valid UTF-8/],
    ['key("binary")', /"binary" is not valid UTF-8/],
    ['keys("b")[0].value', /"binary" is not valid UTF-8/],
    ['quoteNginx("$host")', /no escape/],
    ['services("web", { tag: "v2" }).length', /use tags/],
  ] as const) {
    assert.match((await render(saved("bad.eta", `<%= ${expression} %>`), services)).notes.join(), message);
  }
});

test("a template may declare variables that have the same names as the escaping functions", async () => {
  const source = saved("own.eta", "<% const identifier = 1; var quoteNginx = 2 %><%= identifier + quoteNginx %>");
  assert.equal((await render(source, realServices())).text, "3");
});

test("a destination that is also a template is rejected, even if it is given as a symlink", () => {
  const source = saved("source.eta", "");
  symlinkSync(source, join(folder, "link"));
  assert.throws(() => parsePairs([source, join(folder, "link")]), /would overwrite itself/);
  assert.throws(() => parsePairs(["a:b", "b:c"]), /b is a template/);
});
