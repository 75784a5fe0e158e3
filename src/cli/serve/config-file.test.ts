import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import { parseConfigFile, readConfigFile } from "./config-file.ts";

function read(text: string): Record<string, string> {
  return Object.fromEntries(parseConfigFile("q.yaml", text).map(({ name, value }) => [name, value]));
}

test("parses flat YAML in etcd's format", () => {
  const text = `---
# a member
name: 'it''s m1'   # with a comment
data-dir: "/var/lib/q # not a comment"
listen-client-urls: http://127.0.0.1:2379,http://[::1]:2379
initial-cluster:
  - m1=http://127.0.0.1:2380
  - "m2=http://127.0.0.2:2380"
listen-metrics-urls: [ http://127.0.0.1:1, 'http://127.0.0.1:2' ]
pre-vote: true
snapshot-count: 1000
log-level:

auto-compaction-retention: "5m"
`;
  assert.deepEqual(read(text), {
    name: "it's m1",
    "data-dir": "/var/lib/q # not a comment",
    "listen-client-urls": "http://127.0.0.1:2379,http://[::1]:2379",
    "initial-cluster": "m1=http://127.0.0.1:2380,m2=http://127.0.0.2:2380",
    "listen-metrics-urls": "http://127.0.0.1:1,http://127.0.0.1:2",
    "pre-vote": "true",
    "snapshot-count": "1000",
    "auto-compaction-retention": "5m",
  });
  assert.equal(parseConfigFile("q.yaml", text)[3]?.line, 6);
});

test("parses JSON with lists and numbers", () => {
  assert.deepEqual(read(' {"name": "m1", "snapshot-count": 10, "pre-vote": true, "initial-cluster": ["a=b", "c=d"]}'), {
    name: "m1",
    "snapshot-count": "10",
    "pre-vote": "true",
    "initial-cluster": "a=b,c=d",
  });
  assert.deepEqual(read("{}"), {});
  assert.deepEqual(read(""), {});
});

describe("rejects invalid input with a usage error", () => {
  const cases: readonly (readonly [string, string, RegExp])[] = [
    ["no colon", "name m1", /^q\.yaml:1: expected a mapping of settings: write name: value lines$/],
    ["nested", "a: 1\npeer:\n  cert-file: x", /^q\.yaml:2: peer does not support nested settings/],
    ["item without a name", "- x", /^q\.yaml:1: expected a mapping of settings/],
    ["alias", "name: *x", /^q\.yaml:1: name is .*: use a string/],
    ["unknown tag", "name: !x y", /^q\.yaml:1: .*tag/],
    ["unclosed list", "name: [a,", /^q\.yaml:\d: Flow sequence/],
    ["unclosed quote", 'name: "a', /^q\.yaml:1: Missing closing "quote/],
    ["bad quote", "name: 'a'b'", /^q\.yaml:1: /],
    ["broken JSON", "{", /^q\.yaml:1: Flow map/],
    ["nested JSON", '{"a": {"b": 1}}', /^q\.yaml:1: a does not support nested settings/],
    ["a list that contains itself", "a: &a [*a]", /^q\.yaml:1: a is .*: use a string/],
    ["a section that contains itself", "&a {client-transport-security: *a}", /none inside itself/],
    ["alias expansion", `a: &a ${"x".repeat(9_000)}\nb: [${"*a,".repeat(9_000)}]`, /^q\.yaml:2: b: .* 64 KiB/],
    ["deep nesting", `a: ${"[".repeat(9_000)}${"]".repeat(9_000)}`, /^q\.yaml/],
    ["JavaScript comment", "// a\n{}", /^q\.yaml:1: \/\/ and \/\* do not start a comment/],
    ["code fence", "```yaml\nname: a\n```", /^q\.yaml:1: a Markdown code fence/],
    ["no-break space", "name:\u00a0a\nb: c", /^q\.yaml:1: a no-break space/],
    ["a list of lists", "a: [[b]]", /^q\.yaml:1: a is \[\["b"\]\]/],
  ];
  for (const [name, text, message] of cases) {
    test(name, () => assert.throws(() => read(text), { code: "USAGE", message }));
  }
});

test("any quoted string round-trips, and arbitrary input either parses or causes a usage error", async () => {
  await fc.assert(
    fc.property(fc.string(), (value) => {
      assert.equal(read(`name: ${JSON.stringify(value)} # comment`)["name"], value);
    }),
  );
  await fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom(..."a:-'\"[]{},# \n".split("")) }), (text) => {
      try {
        parseConfigFile("q.yaml", text);
      } catch (error) {
        assert.equal((error as { code?: string }).code, "USAGE");
      }
    }),
  );
});

test("aliases of values, lists and sections are resolved", () => {
  const text =
    "a: &u x\nb: &l [*u, &u y]\nc: *l\nclient-transport-security: &t {key-file: *u}\npeer-transport-security: *t";
  assert.deepEqual(read(text), { a: "x", b: "x,y", c: "x,y", "key-file": "y", "peer-key-file": "y" });
});

test("a file may have a BOM, and an invalid or oversized file is rejected", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-config-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const writeAndRead = (text: string, encoding: BufferEncoding): unknown => {
    writeFileSync(join(folder, "q.yaml"), text, encoding);
    return readConfigFile(join(folder, "q.yaml"), "--config-file");
  };
  assert.deepEqual(writeAndRead("\ufeffname: é\r\n\r\n", "utf8"), [{ name: "name", value: "é", line: 1 }]);
  assert.throws(() => writeAndRead("\nname: é", "latin1"), {
    code: "USAGE",
    message: /not valid UTF-8; save it as UTF-8/,
  });
  assert.throws(() => writeAndRead("a: 1\n".repeat(100_000), "utf8"), { code: "USAGE", message: /limit of .*64 KiB/ });
});

test("CR alone ends a line", () => {
  assert.deepEqual(read("# comment\rname: a\r"), { name: "a" });
});
