import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { it } from "node:test";
import { parseCommandLine } from "./command-line.ts";
import { configure } from "./configure.ts";

const dockerfile = readFileSync(new URL("../../../deploy/Dockerfile", import.meta.url), "utf8");
const DEFAULT = JSON.parse(/^CMD (.*)/m.exec(dockerfile)?.[1] ?? "").slice(1);

it("QUORATE_ADVERTISE_CLIENT_URLS overrides the image's default command, but not a user's flag", async () => {
  for (const [words, variable, expected] of [
    [DEFAULT, "http://db:2379", "http://db:2379"],
    [DEFAULT, "", "http://127.0.0.1:2379"],
    [["--advertise-client-urls=http://127.0.0.1:2379"], "http://db:2379", "http://127.0.0.1:2379"],
  ]) {
    const result = await configure(parseCommandLine(words), { QUORATE_ADVERTISE_CLIENT_URLS: variable });
    assert.deepEqual([result.config.advertiseClientUrls, result.problems, result.notices], [[expected], [], []]);
  }
});

it("the image's default command keeps its listener, and warns of the variable that it overrides", async () => {
  const env = { QUORATE_LISTEN_CLIENT_URLS: "http://127.0.0.1:3000" };
  const { config, notices } = await configure(parseCommandLine(DEFAULT), env);
  assert.deepEqual(config.listenClientUrls, ["http://0.0.0.0:2379"]);
  assert.match(notices.join(), /QUORATE_LISTEN_CLIENT_URLS is ignored.*the command "serve"/);
});
