/** Runs the commands from the Dockerfile and the Compose file as local processes. No image is built. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { it } from "node:test";
import { parse } from "yaml";
import { Host, type Invocation, post, ROOT, run, statusOf } from "./host.ts";

interface Service {
  readonly command: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  readonly healthcheck: { readonly test: readonly string[] };
  readonly volumes: readonly string[];
}

const read = (path: string): string => readFileSync(join(ROOT, path), "utf8");

function lastInstruction(name: string): string {
  const line = read("deploy/Dockerfile")
    .split("\n")
    .findLast((one) => one.startsWith(`${name} `));
  return line?.slice(name.length + 1) ?? assert.fail(`the Dockerfile has no ${name}`);
}

it("the image runs the Node version that the package requires, as a numeric non-root user", () => {
  const { engines } = JSON.parse(read("package.json")) as { engines: { node: string } };
  assert.equal(`>=${/node:(\d+)\./.exec(lastInstruction("ARG"))?.[1]}`, engines.node);
  assert.match(lastInstruction("USER"), /^[1-9]\d*:\d+$/);
});

it("the compose services form one cluster, pass their health checks and store data in their volumes", async () => {
  await using host = new Host();
  const { services } = parse(read("deploy/compose.yaml"), { merge: true }) as { services: Record<string, Service> };
  const entrypoint = JSON.parse(lastInstruction("ENTRYPOINT")) as string[];
  const inside = (name: string, argv: readonly string[]): Invocation => {
    const { environment, volumes } = services[name] ?? assert.fail(name);
    const [volume = "", path = ""] = volumes[0]?.split(":") ?? [];
    assert.equal(path, lastInstruction("VOLUME"));
    return host.localize({ argv, env: environment }, name, { [path]: volume });
  };
  const entries = Object.entries(services);
  for (const [name] of entries) await host.expose(name, lastInstruction("EXPOSE").split(" ").map(Number));
  for (const [name, { command }] of entries) host.start(name, inside(name, [...entrypoint, ...command]));
  for (const [name, { healthcheck }] of entries) {
    await host.until(`${name} is healthy`, async () => {
      assert.equal(await statusOf(`http://${host.address(name, 2379)}/readyz`), 200);
      await run(inside(name, healthcheck.test.slice(1)));
    });
    assert.deepEqual(readdirSync(host.volume(name)), ["data"]);
  }
  const { members } = await post<{ members: unknown[] }>(host.address("n1", 2379), "cluster/member/list");
  assert.equal(members.length, 3);

  await host.kill("n3");
  await assert.rejects(run(inside("n3", services["n3"]?.healthcheck.test.slice(1) ?? [])), /unhealthy/);
});
