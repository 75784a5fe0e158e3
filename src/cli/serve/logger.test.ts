import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { closeSync, existsSync, openSync } from "node:fs";
import test from "node:test";
import { createLogger } from "./logger.ts";

test("the JSON format writes IDs in hexadecimal and errors as their message", () => {
  const lines: string[] = [];
  const logger = createLogger({ level: "info", format: "json", write: (line) => lines.push(line) });
  logger.info({ member: 255n, peers: [1n], nested: { id: 16n }, cause: new Error("broken") }, "started");
  logger.debug({}, "not seen");
  assert.equal(lines.length, 1);
  const { time, ts, caller, ...rest } = JSON.parse(lines[0] ?? "") as Record<string, unknown>;
  assert.match(String(caller), /^serve\/logger\.test\.ts:\d+$/);
  for (const stamp of [time, ts]) assert.match(String(stamp), /^\d{4}-\d\d-\d\dT.*Z$/);
  assert.deepEqual(rest, {
    level: "info",
    member: "ff",
    peers: ["1"],
    nested: { id: "10" },
    cause: "broken",
    msg: "started",
  });
});

test("the console format writes human-readable lines", () => {
  const lines: string[] = [];
  const logger = createLogger({ level: "debug", format: "console", write: (line) => lines.push(line) });
  logger.warn({ epoch: 3, to: "m2" }, "leadership moves");
  assert.match(lines[0] ?? "", /^\S+Z WARN {2}leadership moves epoch=3 to=m2\n$/);
});

const fullDisk = "/dev/full";

test("logging to a full disk does not crash the process", {
  skip: !existsSync(fullDisk) && `there is no ${fullDisk}`,
}, () => {
  const program = `
    import { createLogger } from ${JSON.stringify(new URL("logger.ts", import.meta.url).href)};
    const logger = createLogger({ level: "info", format: "console" });
    for (let i = 0; i < 3; i++) logger.warn({}, "no room on the disk");
    console.log("goes on");`;
  const log = openSync(fullDisk, "w");
  try {
    const { stdout } = spawnSync(process.execPath, ["--input-type=module", "--eval", program], {
      stdio: ["ignore", "pipe", log],
      encoding: "utf8",
    });
    assert.equal(stdout, "goes on\n");
  } finally {
    closeSync(log);
  }
});

test("control characters are escaped in both formats", () => {
  for (const format of ["console", "json"] as const) {
    const text = "a\x1b[2J\x9b\nb";
    let output = "";
    createLogger({ level: "info", format, write: (line) => void (output += line) }).info({ name: text }, text);
    assert.match(output, /^[ -~]+\n$/);
    assert.equal(output.split("a\\u001b[2J\\u009b\\nb").length, 3);
  }
});
